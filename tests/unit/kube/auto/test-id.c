/* SPDX-License-Identifier: Apache-2.0 */
/* What changes the id of a pod with the one label, and what does not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/auto/id.h"
#include "kube/pods/shape.h"

static const char template[] =
    "{'metadata':{'name':'llm-0','annotations':{'nvidia.com/snapshot-may-differ':'RANK*,OTEL_*'}},"
    "'spec':{'nodeName':'n1','serviceAccountName':'team','securityContext':{},"
    "'initContainers':[{'name':'fetch','image':'fetch:1','volumeMounts':[{'name':'data'}]},"
    "                  {'name':'mesh','image':'mesh:1'}],"
    "'containers':[{'name':'main','image':'llm:1','command':['serve'],'args':['-x'],"
    "  'env':[{'name':'A','value':'one'},{'name':'RANK_ID','value':'r0'},"
    "         {'name':'OTEL_RESOURCE_ATTRIBUTES','value':'pod=llm-0'},"
    "         {'name':'KEY','valueFrom':{'secretKeyRef':{'name':'key-1'}}}],"
    "  'envFrom':[{'configMapRef':{'name':'env-1'}}],"
    "  'resources':{'limits':{'cpu':'2','nvidia.com/gpu':'1'}},"
    "  'securityContext':{'runAsUser':1000},'readinessProbe':{'tcpSocket':{'port':80}},"
    "  'volumeMounts':[{'name':'data','mountPath':'/data'},{'name':'conf','mountPath':'/conf'},"
    "    {'name':'model','mountPath':'/model'},{'name':'kube-api-access-abcde',"
    "     'mountPath':'/var/run/secrets/kubernetes.io/serviceaccount'}]},"
    " {'name':'side','image':'side:1'}],"
    "'volumes':[{'name':'data','persistentVolumeClaim':{'claimName':'data-llm-0'}},"
    "  {'name':'model','persistentVolumeClaim':{'claimName':'weights'}},"
    "  {'name':'conf','configMap':{'name':'conf-1'}},"
    "  {'name':'kube-api-access-abcde','projected':{'sources':['ca']}}]}}";

/* The pod with each `from` replaced. */
static json_t *edited_pod(const char *from, const char *to)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(2 * sizeof template);
    const char *rest = template;
    json_t *pod;

    assert_non_null(strstr(rest, from));
    for (const char *found; (found = strstr(rest, from)); rest = found + strlen(from))
        (void)buffer_printf(&text, "%.*s%s", (int)(found - rest), rest, to);
    (void)buffer_printf(&text, "%s", rest);
    for (char *quote = text.data; (quote = strchr(quote, '\''));)
        *quote = '"';
    pod = json_loads(text.data, 0, NULL);
    assert_non_null(pod);
    return pod;
}

static struct auto_template template_with(const char *from, const char *to)
{
    json_auto_t *pod = edited_pod(from, to);

    return auto_template_of(pod, "main");
}

static void test_what_counts(void **state)
{
    static const struct {
        const char *from, *to;
        bool changes;
    } rows[] = {
        {"llm:1", "llm:2", true},
        {"'serve'", "'other'", true},
        {"'-x'", "'-y'", true},
        {"'one'", "'two'", true},
        {"key-1", "key-2", true},
        {"env-1", "env-2", true},
        {"conf-1", "conf-2", true},
        {"weights", "others", true},
        {"'/conf'", "'/etc/conf'", true},
        {"fetch:1", "fetch:2", true},
        {"gpu':'1'", "gpu':'2'", true},
        {"1000", "0", true},
        {"'team'", "'other'", true},
        {"'securityContext':{},", "'securityContext':{'fsGroup':5},", true},
        {"'annotations':{", "'annotations':{'nvidia.com/snapshot-engine':'vllm',", true},
        {"'annotations':{", "'annotations':{'nvidia.com/snapshot-profile':'{}',", true},
        {"'annotations':{", "'annotations':{'nvidia.com/snapshot-reconnects':'true',", true},
        {"'annotations':{", "'annotations':{'nvidia.com/snapshot-engine':'auto',", false},
        {"'annotations':{", "'annotations':{'nvidia.com/snapshot-model':'/m',", true},
        {"'annotations':{", "'annotations':{'nvidia.com/snapshot-model':'',", false},
        {"'annotations':{", "'annotations':{'nvidia.com/snapshot-auto-report':'{}',", false},
        {"'securityContext':{},", "", false},
        {"{},", "{'seccompProfile':{'type':'Localhost','localhostProfile':'own.json'}},", true},
        {",OTEL_*", "", true},
        {"'env':[", "'env':[{'name':'RESTORE_FROM','value':'a'},", true},
        {"'env':[", "'env':[{'name':'RESTORE_WAIT_TIMEOUT','value':'1'},", false},
        {"'env':[", "'env':[{'name':'STASIS_GPU_MEMORY','value':'driver'},", true},
        {"llm-0", "llm-1", false},
        {"abcde", "fghij", false},
        {"'ca'", "'other'", false},
        {"'n1'", "'n2'", false},
        {"'r0'", "'r1'", false},
        {"'cpu':'2'", "'cpu':'4'", false},
        {"'port':80", "'port':81", false},
        {"side:1", "side:2", false},
        {"mesh:1", "mesh:2", false},
    };
    uint64_t digest = template_with("llm", "llm").digest;

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if ((template_with(rows[i].from, rows[i].to).digest != digest) != rows[i].changes)
            fail_msg("wrong result for %s instead of %s", rows[i].to, rows[i].from);
    }
}

/* With a command, and with that of the image. */
static void test_shaping_does_not_count(void **state)
{
    const struct pod_shape shape = {
        .id = "x", .agent_image = "stasis:2", .seccomp_profile = SECCOMP_PROFILE, .claim = "store"};

    (void)state;
    for (int i = 0; i < 2; i++) {
        json_auto_t *pod = edited_pod("'command':['serve'],", i ? "'command':['serve']," : "");
        uint64_t digest = auto_template_of(pod, "main").digest;

        assert_int_equal(pod_shape_target(pod, &shape, POD_START_INJECT, NULL), 0);
        assert_int_equal(auto_template_of(pod, "main").digest, digest);
    }
}

/* Another id would make each labelled workload start cold once after an upgrade. */
static void test_id_is_that_of_earlier_releases(void **state)
{
    static const char *const models[] = {"NVIDIA H200"};
    const struct node_class class = node_class_of(&(struct node_facts){
        "x86_64", "avx512f avx512bw avx512cd avx512dq avx512vl", 4096, "580.95.05", models, 1});
    const struct auto_template with = template_with("llm", "llm");
    const struct auto_template without = template_with(",'nvidia.com/gpu':'1'", "");
    struct auto_report report = auto_identify(&with, &class);

    (void)state;
    assert_string_equal(report.node_class, "H200, driver 580.95.05, x86-64-v4");
    assert_string_equal(report.id, "auto-2b66525e6a18-81a13ba2");
    report = auto_identify(&without, &class);
    assert_string_equal(report.node_class, "x86-64-v4");
}

static void test_processors_are_those_of_the_limit_or_the_node(void **state)
{
    static const struct {
        const char *limit;
        unsigned processors;
    } rows[] = {{"'cpu':'2'", 2},
                {"'cpu':'2500m'", 3},
                {"'cpu':'64'", 16},
                {"'cpu':'1k'", 16},
                {"'memory':'1Gi'", 16}};
    const struct node_class class = {.with_gpus = {7, "H200"}, .processors = 16};
    const struct auto_template two = template_with("llm", "llm");

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct auto_template other = template_with("'cpu':'2'", rows[i].limit);

        assert_int_equal(auto_identify(&other, &class).processors, rows[i].processors);
        assert_string_equal(auto_identify(&other, &class).id, auto_identify(&two, &class).id);
        assert_int_equal(text_equal(auto_identify_by_processors(&other, &class).id,
                                    auto_identify_by_processors(&two, &class).id),
                         i == 0);
    }
    assert_string_equal(auto_identify_by_processors(&two, &class).node_class, "H200, 2 CPUs");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_what_counts),
        cmocka_unit_test(test_processors_are_those_of_the_limit_or_the_node),
        cmocka_unit_test(test_shaping_does_not_count),
        cmocka_unit_test(test_id_is_that_of_earlier_releases),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
