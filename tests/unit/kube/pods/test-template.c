/* SPDX-License-Identifier: Apache-2.0 */
/* What makes a container differ from the source of a snapshot, and what doesn't. JSON in this file
 * has ' instead of ". */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "kube/client/object.h"
#include "kube/pods/shape.h"
#include "kube/pods/template.h"

/* Members of the container in its pod, of its process in the runtime, and the pod's volumes. */
struct side {
    const char *container, *process, *volumes;
};

struct row {
    struct side source, target;
    const char *differences, *may_differ;
};

static char directory[] = "/tmp/test-template-XXXXXX";

static json_t *parse_quoted(const char *before, const char *text, const char *after)
{
    CLEANUP(free_ptr) char *whole = text_format("%s%s%s", before, text ? text : "", after);
    json_t *json;

    for (char *quote = whole; (quote = strchr(quote, '\''));)
        *quote = '"';
    json = json_loads(whole, 0, NULL);
    if (!json)
        fail_msg("invalid JSON: %s", whole);
    return json;
}

static json_t *make_pod(const struct side *side)
{
    json_t *container = parse_quoted("{", side->container, "}");

    (void)json_object_set_new(container, "name", json_string("main"));
    return json_build("{s{ss s[{ss}]} s{s[o] so}}", "metadata", "name", "web-0", "ownerReferences",
                      "kind", "StatefulSet", "spec", "containers", container, "volumes",
                      parse_quoted("[", side->volumes, "]"));
}

/* Unless `members` has arguments, the runtime starts those of the pod. */
static json_t *describe_pod(const json_t *pod, const char *members, bool source,
                            int64_t started_usec)
{
    const json_t *container = json_array_get(kube_get(pod, "spec", "containers"), 0);
    json_auto_t *process = parse_quoted("{", members, "}");
    CLEANUP(close_fd) int root = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);

    if (!json_object_get(process, "args")) {
        json_t *arguments = kube_member(process, "args", json_array);

        (void)json_array_extend(arguments, json_object_get(container, "command"));
        (void)json_array_extend(arguments, json_object_get(container, "args"));
    }
    return template_describe(&(struct template_subject){.pod = pod,
                                                        .container = "main",
                                                        .process = process,
                                                        .root = root,
                                                        .runs_command = source,
                                                        .started_usec = started_usec,
                                                        .store = "/store"},
                             "salt");
}

static json_t *describe_side(const struct side *side, bool source, int64_t started_usec)
{
    json_auto_t *pod = make_pod(side);

    return describe_pod(pod, side->process, source, started_usec);
}

static bool is_renewed(const char *name)
{
    return text_equal(name, "NATS_SERVER");
}

static void expect_differences(const json_t *source, const json_t *target, const char *may_differ,
                               const char *expected)
{
    const struct template_exemptions exemptions = {may_differ, is_renewed};
    CLEANUP(free_ptr) char *found = template_compare(source, target, &exemptions);

    assert_string_equal(found ? found : "none", expected ? expected : "none");
}

static void check_rows(const struct row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        json_auto_t *source = describe_side(&rows[i].source, true, 0);
        json_auto_t *target = describe_side(&rows[i].target, false, 0);

        expect_differences(source, target, rows[i].may_differ, rows[i].differences);
    }
}

#define SERVE "'command':['serve'],'args':['--alias','v1']"
#define COMMAND "command (it or an argument has changed)"

static void test_commands(void **state)
{
    static const struct {
        struct side source, target;
        bool differs;
    } rows[] = {
        {{.container = SERVE}, {.container = "'command':['serve','--alias','v1']"}, false},
        {{.container = SERVE}, {.container = "'command':['serve','--alias','v2']"}, true},
        {{.container = SERVE}, {.container = "'command':['serve','--alias v1']"}, true},
        {{.container = SERVE}, {.container = "'command':['sleep','infinity']"}, false},
        {{.container = SERVE}, {.container = "'command':['/smart-entrypoint.sh']"}, false},
        {{.container = SERVE},
         {.container = "'command':['/x/restore-entrypoint','--wait','5','--','serve'],"
                       "'args':['--alias','v1']"},
         false},
        {{.container = SERVE}, {.container = "'command':['/x/restore-entrypoint','serve']"}, true},
        {{.container = SERVE},
         {.container = "'command':['sh','-c','restore-complete','snapshot-waits','serve'],"
                       "'args':['--alias','v2']"},
         true},
        {{.container = "'args':['a']"},
         {.container = "'command':['sh','-c','restore-complete','snapshot-waits']"},
         true},
        {{.container = "'args':['a']", .process = "'args':['image','a']"},
         {.container = "'command':['sh','-c','restore-complete','snapshot-waits'],'args':['a']"},
         false},
        {{.container = "'command':['cuda-checkpoint'],'args':['--launch-job','/bin/sh','-c','x',"
                       "'dynamo-cuda-checkpoint','/file','serve','--alias','v1']"},
         {.container = SERVE},
         false},
        {{.container = "'command':['sh','-c','a; cat restore-complete']"},
         {.container = "'command':['restore-entrypoint','sh','-c','b; cat restore-complete']"},
         true},
        /* the entry point of the image, written out */
        {{.process = "'args':['smart-entrypoint.sh','serve']"},
         {.container = "'command':['restore-entrypoint','serve']"},
         false},
        {{.container = "'command':['serve','$(IP)']", .process = "'args':['serve','10.0.0.1']"},
         {.container = "'command':['serve','$(IP)']", .process = "'args':['serve','10.0.0.2']"},
         false},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        check_rows(
            &(struct row){rows[i].source, rows[i].target, rows[i].differs ? COMMAND : NULL, NULL},
            1);
}

#define FROM_SECRET "'env':[{'name':'KEY','valueFrom':{'secretKeyRef':{}}}]"
#define FROM_FIELD "{'name':'IP','valueFrom':{'fieldRef':{}}}"
#define IMPORTS "'envFrom':[{'configMapRef':{}}]"

static void test_variables(void **state)
{
    static const struct row rows[] = {
        {{.container = "'env':[{'name':'A','value':'1'},{'name':'B'}]"},
         {.container = "'env':[{'name':'A','value':'2'},{'name':'C'}]"},
         .differences = "variable A (changed), variable B (removed), variable C (new)"},
        {{.container = "'env':[{'name':'A_1'},{'name':'B'}]"},
         {.container = ""},
         .differences = "variable B (removed)",
         .may_differ = "X, A_*"},
        {{.container = FROM_SECRET, .process = "'env':['KEY=one']"},
         {.container = FROM_SECRET, .process = "'env':['KEY=two']"},
         .differences = "variable KEY (changed)"},
        {{.container = "'env':[" FROM_FIELD ",{'name':'URL','value':'$(IP):80'}]",
          .process = "'env':['IP=1','URL=1:80','HOSTNAME=a','OF_PLUGIN=1']"},
         {.container = "'env':[" FROM_FIELD ",{'name':'URL','value':'$(IP):80'}]",
          .process = "'env':['IP=2','URL=2:80','HOSTNAME=b','OF_PLUGIN=2']"},
         .differences = NULL},
        {{.container = "'env':[{'name':'IP','value':'1'}]"},
         {.container = "'env':[" FROM_FIELD "]"},
         .differences = "variable IP (changed)"},
        {{.container = ""}, {.container = "'env':[" FROM_FIELD "]"}, .differences = NULL},
        {{.container = IMPORTS,
          .process = "'env':['LLM_PORT=1','NVIDIA_API_KEY=a','HOSTNAME=a','NVIDIA_GDS=1',"
                     "'NVIDIA_VISIBLE_DEVICES=0','DB_SERVICE_HOST=a','DB_PORT=tcp://a:1',"
                     "'DB_SERVICE_PORT=1','DB_PORT_1_UDP_ADDR=a']"},
         {.container = IMPORTS,
          .process = "'env':['LLM_PORT=2','NVIDIA_API_KEY=b','HOSTNAME=b','LLM_SERVICE_HOST=c',"
                     "'NVIDIA_VISIBLE_DEVICES=1','LLM_SERVICE_PORT_HTTP=1','LLM_PORT_1_TCP=c',"
                     "'LLM_SERVICE_PORT=1','LLM_PORT_1_TCP_ADDR=c']"},
         .differences = "variable LLM_PORT (changed), variable NVIDIA_API_KEY (changed)"},
        /* no Service has these */
        {{.container = IMPORTS, .process = "'env':['DB_SERVICE_HOST=a','DB_SERVICE_PORT=1']"},
         {.container = IMPORTS, .process = "'env':['DB_SERVICE_HOST=b','DB_SERVICE_PORT=1']"},
         .differences = "variable DB_SERVICE_HOST (changed)"},
        {{.container = "'env':[{'name':'NCCL_NVLS_ENABLE','value':'0'}]",
          .process = "'env':['NCCL_NVLS_ENABLE=0']"},
         {.container = ""},
         .differences = NULL},
        /* only our own variables are exempt */
        {{.container = "'env':[{'name':'NCCL_NVLS_ENABLE','value':'0'},{'name':'CRIU_TIMEOUT'}]"},
         {.container = "'env':[{'name':'NCCL_NVLS_ENABLE','value':'1'},{'name':'RESTORE_FROM'},"
                       "{'name':'CRIU_URL'},{'name':'LWS_MODE'}]"},
         .differences = "variable NCCL_NVLS_ENABLE (changed), variable RESTORE_FROM (new), "
                        "variable CRIU_URL (new), variable LWS_MODE (new)"},
        /* the value of the image, written out */
        {{.process = "'env':['A=1']"},
         {.container = "'env':[{'name':'A','value':'1'}]"},
         .differences = NULL},
        {{.container =
              IMPORTS ",'env':[{'name':'DYN_CHECKPOINT_HASH'},{'name':'LD_PRELOAD',"
                      "'value':'/snapshot-control/a.so'},{'name':'LD_AUDIT','value':'b'}]"},
         {.container = IMPORTS ",'env':[{'name':'RESTORE_WAIT_TIMEOUT'},{'name':'NATS_SERVER'},"
                               "{'name':'LD_AUDIT','value':'/snapshot-entrypoint/a.so:b'}]",
          .process = "'env':['LD_PRELOAD=/of/image.so']"},
         .differences = NULL},
        {{.process = "'cwd':'/a'"},
         {.process = "'cwd':'/b'"},
         .differences = "workingDir (changed)"},
    };

    (void)state;
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

#define AT(path) "'volumeMounts':[{'name':'v','mountPath':'" path "'}]"
#define CLAIM(name) "{'name':'v','persistentVolumeClaim':{'claimName':'" name "'}}"

static void test_volumes(void **state)
{
    static const struct row rows[] = {
        {{AT("/m"), NULL, CLAIM("a")},
         {AT("/m"), NULL, CLAIM("b")},
         .differences = "volume /m (changed)"},
        {{AT("/m"), NULL, CLAIM("a")},
         {AT("/m/"), NULL,
          "{'name':'v','persistentVolumeClaim':{'claimName':'a','readOnly':true}}"},
         .differences = NULL},
        {{AT("/m"), NULL, CLAIM("a")},
         {"'volumeMounts':[{'name':'v','mountPath':'/m','subPath':'2'}]", NULL, CLAIM("a")},
         .differences = "volume /m (changed)"},
        {{AT("/m"), NULL, "{'name':'v','ephemeral':{}}"},
         {AT("/m"), NULL, CLAIM("v-web-0")},
         .differences = NULL},
        {{AT("/m"), NULL, CLAIM("v-web-1")},
         {AT("/m"), NULL, CLAIM("v-web-0")},
         .differences = NULL},
        {{AT("/m"), NULL, "{'name':'v','emptyDir':{}}"},
         {AT("/n"), NULL, CLAIM("a")},
         .differences = "volume /m (removed), volume /n (new)"},
        {{AT("/dev/shm"), NULL, "{'name':'v','emptyDir':{}}"},
         {AT("/store"), NULL, CLAIM("a")},
         .differences = NULL},
        {{AT("/a"), NULL, "{'name':'v','downwardAPI':{}}"},
         {AT("/b"), NULL,
          "{'name':'v','projected':{'sources':[{'serviceAccountToken':{'path':'token'}},"
          "{'configMap':{'name':'kube-root-ca.crt'}}]}}"},
         .differences = NULL},
    };

    (void)state;
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static json_t *describe_with_init_container(const char *members)
{
    json_auto_t *pod = make_pod(&(struct side){AT("/a"), NULL, "{'name':'v','emptyDir':{}}"});

    if (members)
        (void)json_object_set_new(kube_get(pod, "spec"), "initContainers",
                                  parse_quoted("[{'name':'render',", members, "}]"));
    return describe_pod(pod, NULL, false, 0);
}

static void test_init_containers(void **state)
{
    static const char *const rows[][3] = {
        {AT("/b") ",'args':['1']", AT("/b") ",'args':['1']", NULL},
        {AT("/b") ",'args':['1']", AT("/b") ",'args':['2']", "init container render (changed)"},
        {AT("/b"), AT("/b") ",'env':[{'name':'A'}]", "init container render (changed)"},
        {AT("/b"), NULL, NULL},
        {"'args':['1']", "'args':['2']", NULL}, /* it shares no volume */
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        json_auto_t *source = describe_with_init_container(rows[i][0]);
        json_auto_t *target = describe_with_init_container(rows[i][1]);

        expect_differences(source, target, NULL, rows[i][2]);
    }
}

/* Writes the volume /keys as the kubelet does. */
static void write_volume(const char *key, const char *token)
{
    static unsigned generation;
    CLEANUP(free_ptr) char *name = text_format("..%u", generation++);
    CLEANUP(free_ptr) char *files = text_format("%s/keys/%s", directory, name);
    CLEANUP(free_ptr) char *below = text_format("%s/api", files);
    CLEANUP(close_fd) int fd = -1;

    assert_int_equal(directory_create_all(below, 0700), 0);
    fd = open(files, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(file_create_synced(fd, "api/key", key, strlen(key)), 0);
    assert_int_equal(file_create_synced(fd, "token", token, strlen(token)), 0);
    assert_int_equal(symlinkat(name, fd, "../..new"), 0);
    assert_int_equal(renameat(fd, "../..new", fd, "../..data"), 0);
}

static void test_files(void **state)
{
    static const struct side sides[] = {
        {AT("/keys"), NULL, "{'name':'v','secret':{'secretName':'a'}}"},
        {AT("/keys"), NULL,
         "{'name':'v','projected':{'sources':[{'secret':{}},"
         "{'serviceAccountToken':{'path':'token'}}]}}"},
        {AT("/keys/..data/api/key"), NULL, "{'name':'v','configMap':{}}"}, /* one file */
    };
    static const char *const expected[] = {
        "file /keys/api/key (changed), file /keys/token (changed)", "file /keys/api/key (changed)",
        "file /keys/..data/api/key (changed)"};

    (void)state;
    for (size_t i = 0; i < 3; i++) {
        json_auto_t *source = NULL, *same = NULL, *other = NULL;
        CLEANUP(free_ptr) char *text = NULL;

        write_volume("key-one", "first");
        source = describe_side(&sides[i], true, (time(NULL) + 60) * 1000000);
        write_volume("key-one", "first");
        same = describe_side(&sides[i], false, 0);
        write_volume("key-two", "second");
        other = describe_side(&sides[i], false, 0);
        expect_differences(source, same, NULL, NULL);
        expect_differences(source, other, NULL, expected[i]);
        expect_differences(source, other, "/keys/", NULL);
        text = json_dumps(source, 0);
        assert_null(strstr(text, "key-one"));
    }
}

static void test_uncertain_files(void **state)
{
    const struct side secret = {AT("/keys"), NULL, "{'name':'v','secret':{}}"};
    const struct side absent = {AT("/absent"), NULL, "{'name':'v','secret':{}}"};
    json_auto_t *source = NULL, *target = NULL, *unread = describe_side(&absent, true, 0);

    (void)state;
    write_volume("key-two", "");
    source = describe_side(&secret, true, (time(NULL) - 60) * 1000000);
    target = describe_side(&secret, false, 0);
    expect_differences(source, target, NULL, "volume /keys (updated while the source ran)");
    expect_differences(unread, unread, NULL, "volume /absent (could not be read)");
}

/* Nothing that Stasis adds to one of the two pods is a difference. */
static void test_shaped_pods(void **state)
{
    static const char *const containers[] = {
        "'image':'a','resources':{'limits':{'nvidia.com/gpu':1}}," SERVE,
        "'image':'a','resources':{'limits':{'nvidia.com/gpu':1}},'args':['a']"};
    static const enum pod_start starts[] = {POD_START_ASLEEP, POD_START_ENTRYPOINT,
                                            POD_START_INJECT};
    const struct pod_shape shape = {.id = "one",
                                    .agent_image = "agent",
                                    .gpu_library_image = "agent",
                                    .claim = "store",
                                    .base_path = "/elsewhere"};

    (void)state;
    for (size_t i = 0; i < 6; i++) {
        const struct side side = {.container = containers[i / 3]};
        json_auto_t *saved = make_pod(&side), *restored = make_pod(&side);
        json_auto_t *source = NULL, *target = NULL;

        assert_int_equal(pod_shape_source(saved, &shape, POD_READY_BY_FILE, "1Gi", NULL), 0);
        assert_int_equal(pod_shape_target(restored, &shape, starts[i % 3], NULL), 0);
        source = describe_pod(saved, NULL, true, 0);
        target = describe_pod(restored, NULL, false, 0);
        expect_differences(source, target, NULL, NULL);
        assert_true(template_is_binding(restored, "main"));
    }
}

/* Pods with the label are all alike. A pod of the admission policy lacks the variables of a
 * profile. */
static void test_pods_with_hooks(void **state)
{
    const struct pod_shape shape = {.id = "one", .agent_image = "agent"};
    const struct side side = {.container = "'command':['vllm','serve']"};
    json_auto_t *labelled = make_pod(&side), *saved = make_pod(&side), *restored = make_pod(&side);
    json_t *const pairs[][2] = {{labelled, labelled}, {saved, restored}};

    (void)state;
    (void)json_object_set_new(kube_get(saved, "metadata"), "annotations",
                              parse_quoted("{", "'nvidia.com/snapshot-engine':'auto'", "}"));
    assert_int_equal(pod_shape_auto(labelled, &shape, NULL), 0);
    assert_int_equal(pod_shape_source(saved, &shape, POD_READY_BY_HOOKS, NULL, NULL), 0);
    assert_int_equal(pod_shape_target(restored, &shape, POD_START_INJECT, NULL), 0);
    for (size_t i = 0; i < 2; i++) {
        json_auto_t *source = describe_pod(pairs[i][0], NULL, true, 0);
        json_auto_t *target = describe_pod(pairs[i][1], NULL, false, 0);

        expect_differences(source, target, NULL, NULL);
        assert_non_null(json_object_get(target, "command"));
        assert_true(template_is_binding(pairs[i][1], "main"));
    }
}

/* A target fits the Job, and also a source that has never had the variables of the profile. */
static void test_only_the_job_of_a_worker_has_its_variables(void **state)
{
    const struct pod_shape shape = {.id = "one", .agent_image = "agent"};
    const struct side side = {.container = "'command':['python3','-m','dynamo.vllm']"};
    json_auto_t *saved = make_pod(&side), *restored = make_pod(&side);
    json_auto_t *older = describe_side(&side, true, 0), *source = NULL, *target = NULL;

    (void)state;
    assert_int_equal(pod_shape_source(saved, &shape, POD_READY_BY_FILE, NULL, NULL), 0);
    assert_int_equal(pod_shape_target(restored, &shape, POD_START_INJECT, NULL), 0);
    source = describe_pod(saved, NULL, true, 0);
    target = describe_pod(restored, NULL, false, 0);
    assert_non_null(kube_get(source, "variables", "NCCL_IB_DISABLE"));
    assert_null(kube_get(target, "variables", "NCCL_IB_DISABLE"));
    expect_differences(source, target, NULL, NULL);
    expect_differences(older, target, NULL, NULL);
}

static void test_many_differences(void **state)
{
    json_auto_t *source = json_build("{s{}}", "variables"), *target = json_object();
    CLEANUP(free_ptr) char *text = NULL;

    (void)state;
    for (int i = 0; i < 100; i++) {
        CLEANUP(free_ptr) char *name = text_format("VARIABLE_%03d", i);

        (void)json_object_set_new(kube_get(source, "variables"), name, json_string("digest"));
    }
    text = template_compare(source, target, &(struct template_exemptions){0});
    assert_true(text_ends_with(text, "VARIABLE_017 (removed), and 82 more"));
    assert_null(template_salt(source));
}

#define ID "'nvidia.com/snapshot-checkpoint-id':'a'"
#define GRAPH "'labels':{" ID ",'nvidia.com/dynamo-graph-deployment-name':'g'}"
#define CHECK(value) "'annotations':{'nvidia.com/snapshot-template-check':'" value "'}"

static void test_who_only_gets_a_warning(void **state)
{
    static const struct {
        const char *metadata, *container;
        bool binding;
    } rows[] = {
        {"'labels':{" ID "}", "", true},
        {"'labels':{" ID "}," CHECK("warn"), "", false},
        {"'labels':{" ID ",'nvidia.com/snapshot-checkpoint-hash':'a'}", "", false},
        {"'labels':{" ID "}", "'env':[{'name':'DYN_CHECKPOINT_HASH'}]", false},
        {GRAPH, "", false},
        {GRAPH "," CHECK("refuse"), "", true},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        json_auto_t *pod = make_pod(&(struct side){.container = rows[i].container});

        (void)json_object_set_new(pod, "metadata", parse_quoted("{", rows[i].metadata, "}"));
        assert_int_equal(template_is_binding(pod, "main"), rows[i].binding);
    }
}

static int create_root(void **state)
{
    (void)state;
    return mkdtemp(directory) ? 0 : -1;
}

static int remove_root(void **state)
{
    (void)state;
    return directory_remove_all(AT_FDCWD, directory);
}

static void test_variables_of_a_controller(void **state)
{
    json_auto_t *source = describe_side(&(struct side){0}, true, 0), *target = NULL;
    json_auto_t *pod =
        make_pod(&(struct side){.container = "'env':[{'name':'LWS_GROUP_SIZE','value':'2'}]"});

    (void)state;
    (void)json_object_set_new(json_object_get(pod, "metadata"), "labels",
                              json_build("{ss}", "leaderworkerset.sigs.k8s.io/name", "web"));
    target = describe_pod(pod, NULL, false, 0);
    expect_differences(source, target, NULL, NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_init_containers),
        cmocka_unit_test(test_commands),
        cmocka_unit_test(test_variables_of_a_controller),
        cmocka_unit_test(test_variables),
        cmocka_unit_test(test_volumes),
        cmocka_unit_test(test_files),
        cmocka_unit_test(test_uncertain_files),
        cmocka_unit_test(test_shaped_pods),
        cmocka_unit_test(test_pods_with_hooks),
        cmocka_unit_test(test_only_the_job_of_a_worker_has_its_variables),
        cmocka_unit_test(test_many_differences),
        cmocka_unit_test(test_who_only_gets_a_warning),
    };

    return cmocka_run_group_tests(tests, create_root, remove_root);
}
