/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/identity.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/outputs.h"
#include "data/copy/sha256.h"
#include "host/gpu/driver/devices.h"
#include "host/gpu/driver/driver.h"
#include "host/state/resources.h"
#include "kube/auto/node-class.h"
#include "programs/snapshotctl/auto/history.h"
#include "programs/snapshotctl/auto/variables.h"
#include "programs/snapshotctl/launch.h"

#define PART_PROGRAM "the program"
#define PART_ARGUMENTS "the arguments"
#define PART_PROCESSORS "the number of processors"

#define DIGITS_4 "[0-9a-f][0-9a-f][0-9a-f][0-9a-f]"
#define DIGITS_8 DIGITS_4 DIGITS_4

static struct sha256_hex digest_value(const json_t *value)
{
    CLEANUP(free_ptr)
    char *text = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS | JSON_ENCODE_ANY);
    const struct sha256 digest = sha256_of(text, strlen(text));

    return sha256_to_hex(&digest);
}

/* Takes the reference. */
static void add_digest(json_t *parts, const char *name, json_t *value)
{
    CLEANUP(free_ptr) char *key = text_to_utf8(name);

    (void)json_object_set_new(parts, key, json_string(digest_value(value).text));
    json_decref(value);
}

static void add_variable_digests(json_t *parts, const struct auto_request *request)
{
    const json_t *environment = request->environment;

    for (size_t i = 0; i < json_array_size(environment); i++) {
        const char *assignment = json_string_value(json_array_get(environment, i));
        CLEANUP(free_ptr)
        char *name = text_format("%.*s", (int)strcspn(assignment, "="), assignment);
        CLEANUP(free_ptr) char *part = text_format("the variable %s", name);

        if (!auto_variable_is_exempt(request, name))
            add_digest(parts, part, json_build_name(assignment));
    }
}

/* A link that now leads to another release is no change of a file, so its target is in the id. */
static char *resolve_program(const char *program, const char *path, const char *folder)
{
    const char *searched = path ? path : "/bin:/usr/bin"; /* as in execvp(3) */
    CLEANUP(free_ptr) char *list = text_copy(strchr(program, '/') ? "" : searched);

    for (char *rest = list, *one; (one = strsep(&rest, ":"));) {
        CLEANUP(free_ptr)
        char *name = *one ? text_format("%s/%s", one, program) : text_copy(program);
        CLEANUP(free_ptr) char *whole = text_format("%s/%s", *name == '/' ? "" : folder, name);
        char *real = access(whole, X_OK) == 0 ? realpath(whole, NULL) : NULL;

        if (real)
            return real;
    }
    return text_copy(program);
}

static json_t *describe_user(const struct workload_user *user)
{
    json_t *ids = json_build("[II]", (json_int_t)(user ? user->credentials.users[0] : getuid()),
                             (json_int_t)(user ? user->credentials.groups[0] : getgid()));

    for (size_t i = 0; user && i < user->credentials.more_group_count; i++)
        (void)json_array_append_new(ids, json_integer(user->credentials.more_groups[i]));
    return ids;
}

/* A copy has those of its source. Other limits follow from the size of the machine's memory, which
 * may differ at each boot. */
static json_t *describe_inherited_settings(void)
{
    static const int resources[] = {RLIMIT_NOFILE, RLIMIT_STACK, RLIMIT_AS,
                                    RLIMIT_DATA,   RLIMIT_FSIZE, RLIMIT_CORE};
    const mode_t mask = umask(0);
    json_t *settings = json_build("[ii]", (int)mask, getpriority(PRIO_PROCESS, 0));
    struct rlimit limit = {0};

    (void)umask(mask);
    for (size_t i = 0; i < sizeof resources / sizeof *resources; i++) {
        (void)getrlimit(resources[i], &limit);
        (void)json_array_append_new(settings, json_integer((json_int_t)limit.rlim_cur));
    }
    (void)getrlimit(RLIMIT_MEMLOCK, &limit);
    (void)json_array_append_new(settings, json_boolean(limit.rlim_cur == RLIM_INFINITY));
    return settings;
}

/* A program looks once whether it writes to a terminal. And of two streams that went to one file,
 * a restore could not tell which one a descriptor was meant for. */
static void add_output_digest(json_t *parts)
{
    const struct outputs outputs = outputs_of_self();
    const int output = isatty(STDOUT_FILENO), errors = isatty(STDERR_FILENO);
    const int merged = outputs_are_merged(&outputs);

    if (output || errors || merged)
        add_digest(parts, "the kind of output", json_build("[bbb]", output, errors, merged));
}

static void add_ignored_signals_digest(json_t *parts)
{
    json_auto_t *numbers = json_array();
    struct sigaction action;

    for (int number = 1; number < NSIG; number++) {
        if (sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN)
            (void)json_array_append_new(numbers, json_integer(number));
    }
    if (json_array_size(numbers) > 0)
        add_digest(parts, "the ignored signals", json_incref(numbers));
}

static void add_scheduling_digest(json_t *parts)
{
    const int policy = sched_getscheduler(0);
    struct sched_param parameters = {0};

    (void)sched_getparam(0, &parameters);
    if (policy > SCHED_OTHER)
        add_digest(parts, "the scheduling policy",
                   json_build("[ii]", policy, parameters.sched_priority));
}

static json_t *describe_gpu_ids(void)
{
    CLEANUP(free_ptr) struct cuda_gpu *gpus = allocate(CUDA_GPUS_MAX * sizeof *gpus);
    const size_t count = cuda_devices_from_proc("", gpus);
    json_t *ids = json_array();

    for (size_t i = 0; i < count; i++)
        (void)json_array_append_new(ids, json_build_name(gpus[i].uuid));
    return ids;
}

static json_t *describe_template(const struct auto_request *request)
{
    const struct workload_request *workload = request->workload;
    CLEANUP(free_ptr) char *real = realpath(workload->directory ? workload->directory : ".", NULL);
    const char *folder = real ? real : "";
    json_t *parts = json_object(), *arguments = json_array();
    CLEANUP(free_ptr)
    char *path = hook_target_last_variable(
        &(struct hook_target){.environment = request->environment}, "PATH");
    CLEANUP(free_ptr) char *program = resolve_program(workload->command[0], path, folder);

    for (const char *const *argument = workload->command; *argument; argument++)
        (void)json_array_append_new(arguments, json_build_name(*argument));
    add_digest(parts, PART_PROGRAM, json_build_name(program));
    add_digest(parts, PART_ARGUMENTS, arguments);
    add_digest(parts, "the folder", json_build_name(folder));
    add_digest(parts, "the user", describe_user(workload->user));
    add_digest(parts, "the umask, nice value or limits", describe_inherited_settings());
    add_digest(parts, "the profile",
               json_build("[sO?]", request->engine.name, request->engine.profile));
    add_digest(parts, "the options of run",
               json_build("[bbbbb]", (int)(workload->private_shm || workload->temporary_shm),
                          (int)workload->own_ipc, (int)workload->preload_gpu_library,
                          (int)workload->allow_io_uring,
                          (int)option_flag(request->invocation, "detach")));
    /* A copy can't get rid of it. */
    if (prctl(PR_GET_NO_NEW_PRIVS, 0UL, 0UL, 0UL, 0UL) > 0)
        add_digest(parts, "NoNewPrivileges", json_true());
    if (workload->temporary_shm)
        add_digest(parts, "whether /dev/shm has a folder or a model", json_true());
    if (!option_flag(request->invocation, "detach")) {
        add_output_digest(parts);
        add_ignored_signals_digest(parts);
    }
    add_scheduling_digest(parts);
    if (profile_remembers_gpus(request->profile))
        add_digest(parts, "the ids of the GPUs", describe_gpu_ids());
    add_variable_digests(parts, request); /* last, for parts_compare() */
    return parts;
}

static char *format_command_id(const struct auto_request *request, const json_t *parts,
                               uint32_t class)
{
    CLEANUP(free_ptr) char *stem = launch_name_of(request->workload->command[0]);

    return text_format("auto-%.24s-%.16s-%08" PRIx32, stem, digest_value(parts).text, class);
}

/* The number of GPUs did not count in release 0.5.0, and a machine that had a use for such an id
 * has kept it. */
static char *format_former_id(const struct auto_request *request, const json_t *parts,
                              uint32_t class, uint32_t gpu_count)
{
    CLEANUP(free_ptr) char *id = format_command_id(request, parts, class);
    const struct history history = history_read(request->invocation->root, id);

    if ((history.saved || history.restored) &&
        !text_equal(history.why_cold.code, "cuda-gpu-missing"))
        return STEAL_PTR(id);
    return format_command_id(request, parts, class + gpu_count);
}

/* Programs choose the number of their threads and workers by it. */
static unsigned count_own_processors(void)
{
    json_auto_t *resources = resources_describe(&(struct process){.pid = getpid()}, 1, false);

    return resources_count_processors(resources);
}

struct auto_identity auto_identity_read(const struct auto_request *request)
{
    struct auto_identity identity = {.parts = describe_template(request),
                                     .processors = count_own_processors()};
    CLEANUP(free_ptr) struct cuda_gpu *gpus = allocate(CUDA_GPUS_MAX * sizeof *gpus);
    CLEANUP(free_ptr) char *driver = cuda_kernel_module_version();
    const uint32_t class = node_class_read("", driver).with_gpus.digest;
    /* A pod gets the GPUs that it asks for, but a command sees all of the machine. */
    const uint32_t gpu_count = (uint32_t)cuda_devices_from_proc("", gpus);

    identity.id =
        format_command_id(request, identity.parts,
                          class_digest_with_processors(class + gpu_count, identity.processors));
    identity.former_id = format_former_id(request, identity.parts, class, gpu_count);
    add_digest(identity.parts, "the GPU, its driver or the processor",
               json_integer(class + gpu_count));
    add_digest(identity.parts, PART_PROCESSORS, json_integer(identity.processors));
    return identity;
}

void auto_identity_take_former(struct auto_identity *identity)
{
    free(identity->id);
    identity->id = STEAL_PTR(identity->former_id);
}

void auto_identity_done(struct auto_identity *identity)
{
    free(identity->id);
    free(identity->former_id);
    json_decref(identity->parts);
}

bool is_id_of_command(const char *id)
{
    return fnmatch("auto-?*-" DIGITS_8 DIGITS_8 "-" DIGITS_8, id, 0) == 0;
}

static bool parts_share(const json_t *a, const json_t *b, const char *name)
{
    return json_equal(json_object_get(a, name), json_object_get(b, name));
}

bool parts_share_program(const json_t *a, const json_t *b)
{
    return parts_share(a, b, PART_PROGRAM);
}

bool parts_share_command(const json_t *a, const json_t *b)
{
    return parts_share_program(a, b) && parts_share(a, b, PART_ARGUMENTS);
}

json_t *parts_compare(json_t *a, json_t *b)
{
    json_auto_t *all = json_copy(a);
    json_t *names = json_array();

    (void)json_object_update(all, b);
    /* Release 0.6.0 has not recorded it. */
    if (!json_object_get(b, PART_PROCESSORS))
        (void)json_object_del(all, PART_PROCESSORS);
    for (void *at = json_object_iter(all); at; at = json_object_iter_next(all, at)) {
        if (!parts_share(a, b, json_object_iter_key(at)))
            (void)json_array_append_new(names, json_string(json_object_iter_key(at)));
    }
    return names;
}
