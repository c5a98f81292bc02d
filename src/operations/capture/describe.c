/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the manifest of a snapshot. docs/internals/snapshot-format.md describes every member. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/processor.h"
#include "data/model/record.h"
#include "host/memory/reseed.h"
#include "operations/capture/container.h"
#include "operations/capture/steps.h"
#include "operations/hooks/record.h"

static json_t *make_json_text(const char *text)
{
    /* A command line may contain any bytes. One that isn't valid UTF-8 becomes "?". */
    json_t *string = text ? json_string(text) : json_null();

    return string ? string : json_string("?");
}

static char *read_cpu_value(const char *information, const char *key)
{
    const char *line = information ? strstr(information, key) : NULL;
    const char *colon = line ? strchr(line, ':') : NULL;

    if (!colon)
        return NULL;
    colon += strspn(colon, ": \t");
    return strndup(colon, strcspn(colon, "\n"));
}

static char *read_first_line(const char *path)
{
    CLEANUP(free_ptr) char *text = NULL;

    if (file_read(AT_FDCWD, path, 4096, &text, NULL) < 0)
        return NULL;
    text[strcspn(text, "\n")] = 0;
    return STEAL_PTR(text);
}

static json_t *describe_source(const struct capture *capture)
{
    CLEANUP(free_ptr) char *information = NULL;
    CLEANUP(free_ptr) char *model = NULL;
    CLEANUP(free_ptr) char *features = NULL;
    CLEANUP(free_ptr) char *boot = read_first_line("/proc/sys/kernel/random/boot_id");
    struct utsname system;

    (void)uname(&system);
    (void)file_read(AT_FDCWD, "/proc/cpuinfo", 16 << 20, &information, NULL);
    model = read_cpu_value(information, "model name");
    features = processor_parse_features(information);
    return json_build("{so so so so so so sI}", "host", make_json_text(system.nodename), "kernel",
                      make_json_text(system.release), "architecture",
                      make_json_text(system.machine), "boot_id", make_json_text(boot), "cpu_model",
                      make_json_text(model), "cpu_features", make_json_text(features), "date",
                      (json_int_t)capture->extra_state.date);
}

static json_t *describe_processes(const struct capture *capture)
{
    const struct capture_source *source = &capture->source;
    json_t *processes = json_array();

    for (size_t i = 0; i < source->tree.count; i++) {
        const struct process *process = &source->tree.processes[i];
        const struct process *parent = process_tree_find(&source->tree, process->ppid);

        (void)json_array_append_new(
            processes,
            json_build("{si si so si sI sb}", "pid", (int)capture_source_inner_pid(source, process),
                       "ppid", parent ? (int)capture_source_inner_pid(source, parent) : 0,
                       "command", make_json_text(process->command), "threads",
                       (int)process->threads, "rss_bytes", (json_int_t)process->rss_bytes, "cuda",
                       (int)cuda_group_contains(&capture->gpus.group, process->pid)));
    }
    return processes;
}

static json_t *describe_external_files(const struct connections *connections)
{
    json_t *list = json_array();

    for (size_t i = 0; i < connections->file_count; i++) {
        const struct external_file *file = &connections->files[i];

        (void)json_array_append_new(list,
                                    json_build("{ss ss sb si}", "key", file->key, "kind",
                                               file->is_output  ? "output"
                                               : file->terminal ? "terminal"
                                               : file->socket   ? "socket"
                                                                : "pipe",
                                               "writes", (int)file->writes, "stdio", file->stdio));
    }
    return list;
}

static json_t *describe_command(const struct capture *capture)
{
    const struct capture_source *source = &capture->source;
    json_t *command = source->workload ? source->workload->command : NULL;

    /* The arguments of an engine may have the key for its API. */
    if (command)
        return capture->series->hooks ? hooks_record_command(command) : json_incref(command);
    command = json_array();
    (void)json_array_append_new(command, make_json_text(source->tree.processes[0].command));
    return command;
}

static const char *const tcp_names[] = {
    [TCP_KEEP] = "keep", [TCP_CLOSE] = "close", [TCP_REFUSE] = "refuse"};

static json_t *describe_captured_workload(const struct capture *capture)
{
    const struct capture_source *source = &capture->source;
    const struct workload *workload = source->workload;
    const struct process *root = &source->tree.processes[0];
    pid_t root_pid = capture_source_inner_pid(source, root);
    /* If the command has ended and left daemons behind, the root of the tree is the main
     * process. */
    bool has_main = workload && process_tree_find(&source->tree, workload->main) != NULL;
    pid_t sid = source->namespace_pid ? root->inner_sid : root->sid;
    const char *mode = source->container ? "container" : source->namespace_pid ? "own" : "host";

    return json_build(
        "{so so ss si si sb so ss so so sb sb si si}", "name",
        make_json_text(workload ? workload->name : snapshot_writer_id(capture->snapshot.writer)),
        "command", describe_command(capture), "mode", mode, "root", (int)root_pid, "main",
        (int)(has_main ? workload->main_inner : root_pid), "shell_job", (int)(sid != root_pid),
        "processes", describe_processes(capture), "tcp", tcp_names[capture->request->tcp],
        "outside", describe_external_files(&source->connections), "stdio",
        workload ? make_json_text(workload->stdio) : json_null(), "private_shm",
        (int)capture_source_has_private_shm(source), "left_running",
        (int)capture->request->leave_running, "personality", (int)capture->extra_state.personality,
        "highest_id", (int)capture->extra_state.highest_id);
}

static void set_unless_empty(json_t *object, const char *key, json_t *list)
{
    if (json_array_size(list) > 0)
        (void)json_object_set(object, key, list);
}

/* Adds the device memory that a restore has to allocate before it can load the contents. */
static void add_device_objects(const struct capture *capture)
{
    json_t *processes = json_object_get(capture->gpus.description, "processes");

    for (size_t i = 0; capture->device_memory.save && i < json_array_size(processes); i++) {
        json_t *process = json_array_get(processes, i);
        pid_t pid = (pid_t)json_integer_value(json_object_get(process, "pid"));
        json_t *objects = device_save_describe(capture->device_memory.save, pid);

        if (objects)
            (void)json_object_set_new(process, "device_objects", objects);
    }
}

json_t *capture_describe(const struct capture *capture)
{
    CLEANUP(free_ptr) char *criu = criu_version_text(capture->criu.version);
    json_t *manifest = json_build(
        "{ss so so s{ss} sO sf}", "stasis", STASIS_VERSION, "source", describe_source(capture),
        "workload", describe_captured_workload(capture), "criu", "version", criu, "phases",
        capture->phases.list, "seconds", phases_seconds(&capture->phases));

    set_unless_empty(manifest, "environment_names", capture->environment_names);
    if (capture->resources)
        (void)json_object_set(manifest, "resources", capture->resources);
    set_unless_empty(manifest, "hub_connections", capture->hub_connections);
    set_unless_empty(manifest, "remaps", capture->extra_state.remaps);
    set_unless_empty(manifest, MODEL_RECORD_MEMBER, capture->models.records);
    (void)json_object_update(manifest, capture->extra_state.members);
    (void)json_object_set_new(
        manifest, RESEED_MEMBER,
        generator_search_describe(capture->memory.generators, capture->request->reporter));
    (void)json_object_set_new(manifest, RESEED_SHARED_MEMBER,
                              generator_search_name_shared(capture->memory.generators));
    if (capture->source.container)
        (void)json_object_set_new(manifest, "container", capture_container_describe(capture));
    if (capture->group.record)
        (void)json_object_set(manifest, "group", capture->group.record);
    if (source_hooks_record(capture->series->hooks))
        (void)json_object_set(manifest, "hooks", source_hooks_record(capture->series->hooks));
    add_device_objects(capture);
    capture_gpus_add_awake_memory(&capture->gpus, capture->series->awake_memory);
    if (capture->gpus.description)
        (void)json_object_set(manifest, "cuda", capture->gpus.description);
    return manifest;
}
