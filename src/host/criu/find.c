/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/find.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/select.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/basic/bundle.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "host/criu/launch.h"
#include "host/criu/trial.h"

/* In the run directory, which is empty after a restart, because a trial is only valid for the
 * running kernel. */
#define TRIALS_FILE "criu-trials"

enum { TRIALS_MAXIMUM = 1 << 16 };

/* The versions with which the tests have passed, the newest first. docs/internals/architecture.md
 * says how to add one. */
static const unsigned tested_versions[] = {40201, 40101};

bool criu_version_is_tested(unsigned version)
{
    for (size_t i = 0; i < sizeof tested_versions / sizeof tested_versions[0]; i++) {
        if (tested_versions[i] == version)
            return true;
    }
    return false;
}

char *criu_version_text(unsigned version)
{
    return text_format("%u.%u.%u", version / 10000, version / 100 % 100, version % 100);
}

/* Identifies a trial by everything that can change its result: program, library and kernel. */
static char *trial_key(const char *path, const char *inside)
{
    CLEANUP(free_ptr) char *program = criu_identify(path), *library = criu_identify(inside);
    struct utsname kernel;

    if (!program || !library || uname(&kernel) < 0)
        return NULL;
    return text_format("%s %s %s %s", path, program, library, kernel.release);
}

static char *trials_path(void)
{
    return text_format("%s/" TRIALS_FILE, installation_run_directory());
}

/* The remembered trials: an object with the version of CRIU for each key; 0: it has failed. */
static json_t *read_trials(void)
{
    CLEANUP(free_ptr) char *path = trials_path();
    CLEANUP(free_ptr) char *data = NULL;
    size_t length = 0;
    json_t *trials = NULL;

    if (file_read(AT_FDCWD, path, TRIALS_MAXIMUM, &data, &length) == 0)
        trials = json_loadb(data, length, JSON_REJECT_DUPLICATES, NULL);
    if (!json_is_object(trials)) {
        json_decref(trials);
        trials = json_object();
    }
    return trials;
}

static void remember_trial(const char *key, unsigned version)
{
    json_auto_t *trials = read_trials();
    CLEANUP(free_ptr) char *path = trials_path();
    CLEANUP(free_ptr) char *data = NULL;

    if (json_object_size(trials) > 32)
        (void)json_object_clear(trials);
    (void)json_object_set_new(trials, key, json_integer(version));
    data = json_dumps(trials, JSON_INDENT(1));
    if (data && directory_create_all(installation_run_directory(), 0700) == 0)
        (void)file_write_atomic(AT_FDCWD, path, data, strlen(data));
}

/* During its trial CRIU also probes the kernel and caches the result
 * (host/criu/inside/core/kernel-cache.h). In a container it can't do either. */
static char *kernel_cache_path(const char *criu)
{
    CLEANUP(free_ptr) char *boot = NULL;
    CLEANUP(free_ptr) char *identity = criu_identify(criu);

    if (!identity || file_read(AT_FDCWD, "/proc/sys/kernel/random/boot_id", 64, &boot, NULL) < 0)
        return NULL;
    return text_format("%s/boot-%.8s-%s/criu.kdat", installation_run_directory(), boot, identity);
}

static bool has_kernel_cache(const char *criu)
{
    CLEANUP(free_ptr) char *path = kernel_cache_path(criu);

    return !path || access(path, F_OK) == 0;
}

static int open_kernel_cache(const char *criu)
{
    CLEANUP(free_ptr) char *path = kernel_cache_path(criu);
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;

    /* 0 means none here, so that a struct criu_installation of zeros owns no descriptor. */
    return fd > 0 ? fd : 0;
}

/* The version of a CRIU that has passed its trial; 0: it has failed. -ENOENT: it needs a trial,
 * which also fills the kernel cache. */
static int find_trial(const char *path, const char *key)
{
    json_auto_t *trials = read_trials();
    const json_t *trial = json_object_get(trials, key);
    int version = trial ? (int)json_integer_value(trial) : -ENOENT;

    return version > 0 && !has_kernel_cache(path) ? -ENOENT : version;
}

/* Whether a trial has failed for a reason that lies neither in CRIU nor in the kernel. */
static bool may_pass_later(const struct error *error)
{
    static const char *const codes[] = {"interrupted",   "system",        "disk-full",
                                        "out-of-memory", "criu-start",    "freeze-timeout",
                                        "pid-taken",     "address-taken", NULL};

    return error_is_one_of(error, codes);
}

struct search {
    char *inside;  /* path of criu-inside.so */
    bool chosen;   /* the user has named the candidate */
    bool again;    /* without it, a CRIU that has failed before counts as missing (-ENOENT) */
    bool untested; /* a candidate works, and was passed over for its version */
    struct buffer reasons; /* why candidates were not taken */
};

static int try_candidate(const struct search *search, const char *path, unsigned *ret_version,
                         struct error *error)
{
    CLEANUP(free_ptr) char *key = trial_key(path, search->inside);
    unsigned version = 0;
    int remembered, r;

    if (!key || access(path, X_OK) < 0)
        return error_set(error, "criu-missing", errno, "%s", path);
    remembered = find_trial(path, key);
    if (remembered == 0 && !search->again)
        return -ENOENT;
    if (remembered > 0) {
        *ret_version = (unsigned)remembered;
        return 0;
    }
    r = criu_trial(path, search->inside, &version, error);
    if (r == 0 || !may_pass_later(error))
        remember_trial(key, version);
    if (r < 0)
        return error_wrap(error, r, "%s", path);
    *ret_version = version;
    return 0;
}

/* Finds the first executable `criu` in PATH, and in folders that the PATH of some users lacks. */
static char *find_in_path(void)
{
    const char *path = getenv("PATH");
    CLEANUP(free_ptr)
    char *all = text_format("%s:/usr/sbin:/sbin:/usr/local/sbin", path ? path : "");
    char *rest = NULL;

    for (char *folder = strtok_r(all, ":", &rest); folder; folder = strtok_r(NULL, ":", &rest)) {
        CLEANUP(free_ptr) char *candidate = text_format("%s/criu", folder);

        if (access(candidate, X_OK) == 0)
            return STEAL_PTR(candidate);
    }
    return NULL;
}

/* Tests the CRIU at `path`, which it takes over. */
static int try_installation(struct search *search, char *path, bool private_copy,
                            struct criu_installation *ret_installation)
{
    struct error why = ERROR_INIT;
    unsigned version = 0;
    int r;

    if (!path)
        return -ENOENT;
    r = try_candidate(search, path, &version, &why);
    if (r == 0 && !search->chosen && !criu_version_is_tested(version)) {
        CLEANUP(free_ptr) char *text = criu_version_text(version);

        search->untested = true;
        r = error_set(&why, "criu-untested", 0, "%s has the untested version %s", path, text);
    }
    if (r == 0) {
        *ret_installation = (struct criu_installation){.path = path,
                                                       .version = version,
                                                       .private_copy = private_copy,
                                                       .kernel_cache = open_kernel_cache(path)};
        return 0;
    }
    if (r != -ENOENT)
        (void)buffer_printf(&search->reasons, "%s%s", search->reasons.length ? "; " : "",
                            why.message);
    error_done(&why);
    free(path);
    return r;
}

static int try_installations(struct search *search, const char *chosen,
                             struct criu_installation *ret_installation)
{
    CLEANUP(criu_installation_done) struct criu_installation in_path = {0}, own = {0};
    struct criu_installation *newest;
    int r = 0;

    if (search->chosen)
        return try_installation(search, text_copy(chosen), true, ret_installation);
    if (bundle_directory())
        return try_installation(search, text_format("%s/criu/criu", bundle_directory()), true,
                                ret_installation);
    /* An older CRIU in PATH would refuse the snapshots that the private copy has taken. */
    (void)try_installation(search, find_in_path(), false, &in_path);
    if (in_path.version != tested_versions[0])
        r = try_installation(search, text_copy(STASIS_CRIU_PREFIX "/criu"), true, &own);
    newest = own.version > in_path.version ? &own : &in_path;
    if (!newest->path)
        return r;
    *ret_installation = *newest;
    *newest = (struct criu_installation){0};
    return 0;
}

int criu_find(struct criu_installation *ret_installation, struct error *error)
{
    const char *chosen = getenv("STASIS_CRIU");
    struct search search = {.chosen = chosen && *chosen, .reasons = BUFFER_INIT(16384)};
    struct rlimit files;
    int interrupted, r;

    if (geteuid() != 0)
        return error_set(error, "not-root", EPERM, "Only root can test CRIU");
    /* The code that Stasis adds to CRIU uses high descriptors. */
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_max < FD_SETSIZE)
        return error_set(error, "descriptor-too-high", EMFILE,
                         "CRIU needs a hard limit of at least %d open files", FD_SETSIZE);
    r = installation_find(PART_CRIU_INSIDE, &search.inside, error);
    if (r < 0)
        return r;
    r = try_installations(&search, chosen, ret_installation);
    /* Those that have failed before are tried again when there is nothing else to try. */
    if (r < 0 && (search.reasons.length == 0 || search.untested)) {
        search.again = true;
        search.reasons.length = 0;
        r = try_installations(&search, chosen, ret_installation);
    }
    /* An interrupted trial does not show that CRIU is unusable. */
    interrupted = r < 0 ? interrupt_check(error) : 0;
    if (interrupted < 0)
        r = interrupted;
    else if (r < 0 && search.reasons.length)
        r = error_set(error, search.untested ? "criu-untested" : "criu-unusable", ENOTSUP,
                      "No usable CRIU: %s", search.reasons.data);
    else if (r < 0)
        r = error_set(error, "criu-missing", ENOENT, "CRIU was not found%s%s",
                      search.chosen ? " at $STASIS_CRIU, " : "", chosen ? chosen : "");
    buffer_done(&search.reasons);
    free(search.inside);
    return r;
}

/* 0: the manifest does not say. Early ones have a number, and not a text. */
static unsigned read_saved_version(const json_t *manifest)
{
    const json_t *value = json_object_get(json_object_get(manifest, "criu"), "version");
    const char *text = json_string_value(value);
    unsigned version = 0;

    if (!text)
        return (unsigned)json_integer_value(value);
    for (int part = 0; part < 3; part++) {
        char *end;

        version = version * 100 + (unsigned)strtoul(text, &end, 10);
        text = end + (*end == '.');
    }
    return version;
}

int criu_check_snapshot(const struct criu_installation *installation, const json_t *manifest,
                        struct reporter *reporter, struct error *error)
{
    const unsigned saved = read_saved_version(manifest), used = installation->version;
    CLEANUP(free_ptr) char *saver = criu_version_text(saved), *own = criu_version_text(used);

    if (saved == 0 || saved / 100 == used / 100)
        return 0;
    if (saved > used)
        return error_set(error, "criu-version", 0,
                         "The snapshot was taken with CRIU %s, and this is the older %s", saver,
                         own);
    reporter_notef(reporter,
                   "The snapshot was taken with CRIU %s, and is restored with %s [criu-version]",
                   saver, own);
    return 0;
}

void criu_installation_done(struct criu_installation *installation)
{
    free(installation->path);
    if (installation->kernel_cache > 0)
        (void)close(installation->kernel_cache);
    *installation = (struct criu_installation){0};
}
