/* SPDX-License-Identifier: Apache-2.0 */
/* What the operator reads from a pod with the label. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "programs/operator/auto/pod.h"

static void test_only_own_ends_are_failures(void **state)
{
    static const struct {
        const char *metadata, *policy, *status, *end;
        bool failed;
    } rows[] = {
        {"", "Always", "", "'exitCode':1", true},
        {"", "Always", "", "'exitCode':0", true},
        {"", "Never", "", "'exitCode':137,'reason':'OOMKilled'", true},
        {"", "Never", "", "'exitCode':0", false},
        {"'deletionTimestamp':'2027-01-01T00:00:00Z',", "Always", "", "'exitCode':143", false},
        {"", "Always", "'reason':'Evicted',", "'exitCode':137", false},
        {"", "Always", "", "'exitCode':255,'reason':'Unknown'", false}};
    const struct auto_report report = {.id = "auto-0123456789ab-01234567",
                                       .serial = 2,
                                       .state = AUTO_WAITING,
                                       .container = "new",
                                       .earlier = {.container = "old", .version = 7}};
    CLEANUP(free_ptr) char *annotation = auto_report_format(&report, "u");

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        CLEANUP(free_ptr)
        char *text = text_format(
            "{'metadata':{%s'name':'p','namespace':'n','uid':'u','resourceVersion':'1',"
            "'annotations':{},'labels':{'" LABEL_AUTO "':'true'}},'spec':{'restartPolicy':'%s'},"
            "'status':{%s'containerStatuses':[{'name':'llm','containerID':'c://new',"
            "'lastState':{'terminated':{'containerID':'c://old',%s}}}]}}",
            rows[i].metadata, rows[i].policy, rows[i].status, rows[i].end);
        json_auto_t *object = NULL;
        struct auto_pod *pod;

        for (char *quote = text; (quote = strchr(quote, '\''));)
            *quote = '"';
        object = json_loads(text, 0, NULL);
        (void)json_object_set_new(kube_get(object, "metadata", "annotations"),
                                  ANNOTATION_AUTO_REPORT, json_string(annotation));
        pod = auto_pod_read(object);
        assert_string_equal(pod->container, "llm");
        assert_int_equal(pod->copy.version, 7);
        assert_int_equal(pod->copy.failed, rows[i].failed);
        auto_pod_free(pod);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_only_own_ends_are_failures)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
