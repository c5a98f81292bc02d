/* SPDX-License-Identifier: Apache-2.0 */
/* Which uses of a pod's name or address keep the label from saving it. JSON has ` instead of ". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "kube/auto/pod-address.h"

#define FIELD(name, path) "{`name`:`" name "`,`valueFrom`:{`fieldRef`:{`fieldPath`:`" path "`}}}"
#define POD_IP FIELD("POD_IP", "status.podIP")
#define TOPIC POD_IP ",{`name`:`TOPIC`,`value`:`kv@$(POD_IP)`}"

static void test_uses_are_found(void **state)
{
    /* The variables, an argument, the names that may differ, and the result. */
    static const char *const cases[][4] = {
        {POD_IP "," FIELD("MY_POD_NAME", "metadata.name"), "--host=::", "", NULL},
        {FIELD("SPACE", "metadata.namespace"), "$(SPACE) $POD_IP", "", NULL},
        {POD_IP, "$(POD_IPS) $ $( ${", "", NULL},
        {POD_IP, "kv@$(POD_IP):8000", "", "Its command uses POD_IP"},
        {POD_IP, "$A; exec serve --id ${POD_IP}", "", "Its command uses POD_IP"},
        {POD_IP, "$POD_IP", "POD_*", NULL},
        {POD_IP, "$POD_IP", "command", NULL},
        {POD_IP ",{`name`:`POD_URL`,`value`:`$(POD_IP):1`}", "$(POD_URL)", "",
         "Its command uses POD_URL"},
        {"", "serve --rank ${HOSTNAME##*-}", "", "Its command uses HOSTNAME"},
        {"", "serve --id $(hostname -i)", "", "Its command uses HOSTNAME"},
        {"", "serve --id $(hostname -i)", "HOSTNAME", NULL},
        {FIELD("VLLM_HOST_IP", "status.podIP"), "", "",
         "Its variable VLLM_HOST_IP is made from status.podIP"},
        {TOPIC, "", "", "Its variable TOPIC is made from POD_IP"},
        {TOPIC, "$(TOPIC)", "TOPIC", NULL},
        {TOPIC, "", "POD_IP", NULL},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        CLEANUP(free_ptr)
        char *text =
            text_format("{`metadata`:{`annotations`:{`nvidia.com/snapshot-may-differ`:`%s`}},"
                        "`spec`:{`containers`:[{`name`:`main`,`env`:[%s],`args`:[`%s`]}]}}",
                        cases[i][2], cases[i][0], cases[i][1]);
        CLEANUP(free_ptr) char *found = NULL;
        json_auto_t *pod = NULL;

        for (char *quote = text; (quote = strchr(quote, '`'));)
            *quote = '"';
        pod = json_loads(text, 0, NULL);
        assert_non_null(pod);
        found = pod_find_own_address(pod, "main");
        if (!text_equal(found, cases[i][3]))
            fail_msg("%s: %s", text, found ? found : "nothing");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_uses_are_found)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
