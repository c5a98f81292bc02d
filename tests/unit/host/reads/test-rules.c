/* SPDX-License-Identifier: Apache-2.0 */
/* What a restore expects of a path, by what the workload has done with it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/file-kinds.h"
#include "host/reads/rules.h"
#include "host/state/exemptions.h"

enum {
    READ = FACT_FILE | FACT_READ,
    WROTE = FACT_FILE | FACT_OWN,
    APPENDED = WROTE | FACT_APPENDED,
    KEPT = WROTE | FACT_READ_BACK | FACT_WOULD_FIND,
    LOCKED = WROTE | FACT_EXCLUSIVE,
    SAVED = FACT_TEMPORARY | FACT_IN_SNAPSHOT,
    WRITING = FACT_OPEN | FACT_OPEN_FOR_WRITING,
};

enum presence { NEEDED, OPTIONAL };

#define HUB "/data/models--a--b"

static const struct {
    const char *path;
    unsigned facts;
    enum path_demand demand;
    enum presence presence;
} cases[] = {
    {"/app/settings", READ, DEMAND_AS_FOUND, NEEDED},
    {"/app/settings", FACT_MISSED, DEMAND_AS_FOUND, NEEDED},
    {"/app/settings", READ | FACT_MISSED, DEMAND_NEVER, NEEDED},
    {"/app/settings", READ | FACT_ALLOWED, DEMAND_NOTHING},
    {"/app/settings", READ | FACT_OF_ENGINE, DEMAND_AS_FOUND, NEEDED},
    {"/app/library.so", READ | FACT_MAPPED, DEMAND_NOTHING},
    /* The start's own files. */
    {"/app/rendered", WROTE, DEMAND_AS_LEFT, NEEDED},
    {"/app/rendered", WROTE | FACT_OF_ENGINE, DEMAND_NOTHING},
    {"/app/count", READ | FACT_OWN, DEMAND_AS_FOUND, NEEDED},
    {"/app/count", READ | FACT_OWN | FACT_OF_ENGINE, DEMAND_AS_FOUND, NEEDED},
    {"/app/count", APPENDED | KEPT | FACT_GROWN, DEMAND_NEVER, NEEDED},
    {"/app/env", KEPT | FACT_OF_ENGINE, DEMAND_AS_LEFT, NEEDED},
    {"/app/mark", WROTE | FACT_MISSED | FACT_OF_ENGINE, DEMAND_NEVER, NEEDED},
    {"/app/seed", WROTE | FACT_MISSED, DEMAND_NEVER, NEEDED},
    {"/app/seed", WROTE | FACT_MISSED | FACT_READ_BACK, DEMAND_AS_LEFT, NEEDED},
    {"/tmp/scratch", WROTE | FACT_TEMPORARY, DEMAND_AS_LEFT, OPTIONAL},
    {"/tmp/state", READ | FACT_OWN | FACT_TEMPORARY, DEMAND_AS_FOUND, NEEDED},
    {"/app/a.db", WROTE | FACT_READ_BACK | WRITING, DEMAND_AS_LEFT, OPTIONAL},
    {"/app/a.db", WROTE | FACT_READ_BACK | WRITING | FACT_DATABASE, DEMAND_AS_LEFT, NEEDED},
    {"/tmp/env", KEPT | FACT_TEMPORARY, DEMAND_AS_LEFT, NEEDED},
    {"/tmp/env", KEPT | FACT_TEMPORARY | FACT_NEW_FOR_COPY, DEMAND_AS_LEFT, OPTIONAL},
    /* Those that the snapshot has. */
    {"/tmp/a/scratch", WROTE | FACT_READ_BACK | SAVED, DEMAND_NOTHING},
    {"/tmp/a/state", KEPT | SAVED, DEMAND_AS_LEFT, OPTIONAL},
    {"/tmp/a/state", KEPT | SAVED | FACT_MAPPED | WRITING, DEMAND_AS_LEFT, OPTIONAL},
    {"/tmp/a/state", READ | FACT_OWN | FACT_TEMPORARY | FACT_MAPPED, DEMAND_AS_FOUND, NEEDED},
    {"/tmp/a/mark", WROTE | FACT_MISSED | SAVED, DEMAND_NEVER, OPTIONAL},
    {"/tmp/tmp1234abcd/state", KEPT | SAVED | FACT_PRIVATE, DEMAND_NOTHING},
    {"/tmp/tmp_uploads/state", KEPT | SAVED, DEMAND_AS_LEFT, OPTIONAL},
    /* Locks. */
    {"/app/a.lock", WROTE | FACT_MISSED, DEMAND_NEVER, NEEDED},
    {"/app/a.pid", LOCKED, DEMAND_NEVER, NEEDED},
    {"/app/a.pid", WROTE, DEMAND_AS_LEFT, OPTIONAL},
    {"/app/a.lock", LOCKED | WRITING | FACT_OF_ENGINE, DEMAND_NOT_TAKEN, NEEDED},
    {"/tmp/a.lock", LOCKED | SAVED, DEMAND_NEVER, OPTIONAL},
    {"/tmp/a.lock", LOCKED | SAVED | WRITING, DEMAND_NOT_TAKEN, NEEDED},
    {"/tmp/scratch", LOCKED | SAVED | WRITING | FACT_PRIVATE, DEMAND_NOT_TAKEN, OPTIONAL},
    {"/root/.cache/a.lock", LOCKED | WRITING, DEMAND_NOT_TAKEN, NEEDED},
    {"/tmp/a.lock", READ | FACT_OWN | FACT_ENSURED | WRITING, DEMAND_AS_FOUND, OPTIONAL},
    {"/app/uv.lock", READ, DEMAND_AS_FOUND, NEEDED},
    /* Logs and journals. */
    {"/app/requests", APPENDED, DEMAND_NOTHING},
    {"/app/delayed.log", FACT_FILE, DEMAND_SAME_LOG, OPTIONAL},
    {"/app/output", WROTE | WRITING, DEMAND_NOTHING},
    {"/app/requests", APPENDED | WRITING, DEMAND_SAME_LOG, OPTIONAL},
    {"/var/log/app", APPENDED | WRITING, DEMAND_SAME_LOG, OPTIONAL},
    {"/var/log/app", READ, DEMAND_AS_FOUND, NEEDED},
    {"/app/a.log", APPENDED | WRITING | FACT_OF_ENGINE, DEMAND_SAME_LOG, OPTIONAL},
    {"/app/a.log", APPENDED | WRITING | FACT_ALLOWED, DEMAND_NOTHING},
    {"/logs/a.log", APPENDED | WRITING | FACT_NEW_FOR_COPY, DEMAND_NOTHING},
    {"/db/000003.log", APPENDED | WRITING | FACT_WOULD_FIND, DEMAND_AS_LEFT, OPTIONAL},
    {"/app/events.log", READ, DEMAND_AS_FOUND, NEEDED},
    /* Caches. */
    {"/root/.cache/whisper/large.pt", READ, DEMAND_AS_FOUND, OPTIONAL},
    {"/root/.cache/whisper/large.pt", READ | FACT_NAMED, DEMAND_AS_FOUND, NEEDED},
    {"/root/.cache/fetched", WROTE | FACT_MISSED, DEMAND_AS_LEFT, OPTIONAL},
    {"/root/.cache/refreshed", READ | FACT_OWN, DEMAND_AS_FOUND, OPTIONAL},
    {"/root/.cache/statistics", WROTE, DEMAND_NOTHING},
    {"/root/.cache/a.part", FACT_OWN | FACT_MISSED, DEMAND_AS_LEFT, OPTIONAL},
    {"/root/.cache/templates", FACT_PREPARED, DEMAND_AS_FOUND, NEEDED},
    {"/root/.cache/templates", FACT_PREPARED | FACT_OF_ENGINE, DEMAND_AS_FOUND, OPTIONAL},
    {"/root/.cache/a.db", READ | FACT_OWN | WRITING, DEMAND_AS_FOUND, NEEDED},
    {"/data/a.onnx", READ | FACT_IN_CACHE, DEMAND_AS_FOUND, OPTIONAL},
    {"/data/cache/a.onnx", READ, DEMAND_AS_FOUND, NEEDED},
    {"/root/.cache/uv/site-packages/a.py", READ, DEMAND_AS_FOUND, NEEDED},
    {"/root/.cache/huggingface/token", READ, DEMAND_AS_FOUND, NEEDED},
    {"/root/.cache/huggingface/token", READ | FACT_OF_ENGINE, DEMAND_NOTHING},
    {"/etc/llama/token", READ | FACT_OF_ENGINE, DEMAND_AS_FOUND, NEEDED},
    {HUB "/blobs/1", READ | FACT_IN_COMPILE_CACHE, DEMAND_AS_FOUND, OPTIONAL},
    {HUB "/snapshots/1/config.json", 0, DEMAND_AS_FOUND, OPTIONAL},
    {HUB "/snapshots/1/vocab.json", FACT_MISSED, DEMAND_AS_FOUND, OPTIONAL},
    /* Compile caches, and the machine. */
    {"/data/kernel", READ | FACT_IN_COMPILE_CACHE, DEMAND_NOTHING},
    {"/root/.humming", 0, DEMAND_NOTHING},
    {"/root/.tilelang/cache/a/executable.so", READ, DEMAND_NOTHING},
    {"/tmp/root/quack_cache/a.o", READ, DEMAND_NOTHING},
    {"/root/.nv/ComputeCache/index", READ, DEMAND_NOTHING},
    {"/root/.nv/nvidia-application-profiles-rc", READ, DEMAND_AS_FOUND, NEEDED},
    {"/root/.cache/torch_extensions/a/a.so", READ, DEMAND_AS_FOUND, OPTIONAL},
    {"/data/modelinfos/vllm-llama.json", READ, DEMAND_NOTHING},
    {"/app/modelinfos/prices.json", READ, DEMAND_AS_FOUND, NEEDED},
    {"/venv/site-packages/deep_gemm/cache/a.py", READ, DEMAND_AS_FOUND, NEEDED},
    {"/etc/hosts", READ, DEMAND_NOTHING},
    {"/etc/group", READ | FACT_OF_ENGINE, DEMAND_AS_FOUND, NEEDED},
    {"/etc/passwd", READ, DEMAND_AS_FOUND, NEEDED},
    {"/usr/include/stdio.h", READ, DEMAND_AS_FOUND, NEEDED},
    {"/etc/ld.so.cache", READ, DEMAND_LIBRARIES, NEEDED},
};

static void each_use_has_its_rule(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct path_rule rule = path_rule_choose(cases[i].path, cases[i].facts);

        if (rule.demand != cases[i].demand ||
            (rule.demand != DEMAND_NOTHING &&
             rule.may_be_missing != (cases[i].presence == OPTIONAL)))
            fail_msg("%s with the facts %#x has the demand %d, and may%s be missing", cases[i].path,
                     cases[i].facts, rule.demand, rule.may_be_missing ? "" : " not");
    }
}

static void a_name_may_be_that_of_a_log(void **state)
{
    static const char *const sure[] = {"/a/b.log", "/a/b.log.1", "/a/nohup.out", "/a/slurm-7.out"};
    static const char *const likely[] = {"/a/logs/b", "/a/error_log", "/a/b.jsonl", "/a/b.log-old"};

    (void)state;
    for (size_t i = 0; i < sizeof sure / sizeof *sure; i++) {
        assert_true(exemption_find(EXEMPT_LOG, sure[i]) && file_may_be_log(sure[i]));
        assert_true(!exemption_find(EXEMPT_LOG, likely[i]) && file_may_be_log(likely[i]));
    }
    assert_false(file_may_be_log("/db/000005.log"));
    assert_false(file_may_be_log("/db/appendonly.aof"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_use_has_its_rule),
        cmocka_unit_test(a_name_may_be_that_of_a_log),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
