/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "data/bulk/writer.h"
#include "data/copy/helper.h"
#include "data/copy/thread-pool.h"
#include "host/gpu/memory/direct.h"
#include "host/gpu/memory/load.h"
#include "host/gpu/memory/paths.h"
#include "host/gpu/memory/save.h"
#include "host/records/suspensions.h"
#include "host/workload/phases.h"
#include "operations/restore/steps.h"
#include "operations/suspend/subject.h"

struct resume {
    const struct suspend_request *request;
    struct phases phases;
    struct subject subject;
    json_t *record;
    struct description saved; /* only its part on CUDA */
    struct cuda_group group;  /* processes that still run */
    char *device_map;         /* NULL: the same GPUs as before */

    /* For processes whose memory is in files. */
    struct device_target *targets;
    size_t count;
    struct device_load *load;
    int *vaults; /* owned; -1 until they exist */
};

/* The memory of processes that have ended meanwhile is read, too, but not used. */
static int read_suspended_process(struct resume *resume, const json_t *entry, struct error *error)
{
    const json_t *objects = json_object_get(entry, "device_objects");
    pid_t pid = (pid_t)json_integer_value(json_object_get(entry, "pid"));
    int r = 0;

    if (objects) {
        resume->targets[resume->count].inner = pid;
        r = device_objects_from_json(objects, &resume->targets[resume->count].objects, error);
        resume->count += r == 0;
    }
    /* A suspension can last long enough for a pid to be reused, so the start time is compared. */
    if (r < 0 ||
        !process_alive_since(pid, (uint64_t)json_integer_value(json_object_get(entry, "start"))))
        return r;
    r = cuda_group_add(&resume->group, pid, json_member_text(entry, "memory_path"), error);
    if (r == 0)
        resume->group.processes[resume->group.count - 1].gpu =
            (unsigned)json_integer_value(json_object_get(entry, "gpu"));
    return r;
}

static int read_suspension_record(struct resume *resume, struct error *error)
{
    int r = suspension_read(resume->subject.directory, &resume->record, error);
    const json_t *list = json_object_get(resume->record, "processes");
    size_t count = json_array_size(list);

    device_paths_use_all();
    resume->saved = description_read(resume->record);
    resume->targets = allocate((count + 1) * sizeof *resume->targets);
    resume->vaults = allocate((count + 1) * sizeof *resume->vaults);
    for (size_t i = 0; i < count; i++)
        resume->vaults[i] = -1;
    for (size_t i = 0; r == 0 && i < count; i++)
        r = read_suspended_process(resume, json_array_get(list, i), error);
    return r;
}

/* Starts to copy the contents of the files into new memory on the GPUs. */
static int start_device_load(struct resume *resume, struct error *error)
{
    CLEANUP(cuda_device_map_done) struct cuda_device_map map = CUDA_DEVICE_MAP_INIT;
    const char *path = json_member_text(resume->record, "files");
    CLEANUP(close_fd) int files = -1;
    struct bulk *bulk;
    int r;

    if (resume->count == 0)
        return 0;
    files = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (files < 0)
        return error_set(error, "suspension-damaged", errno, "Can't open %s", path);
    /* The map may be freed on return: only the leaf reads it, which has a copy from fork(2). */
    r = cuda_device_map_parse(resume->device_map, &map, error);
    if (r == 0)
        r = bulk_open_directory(files, &bulk, error);
    if (r == 0)
        r = device_load_start_bulk(bulk, resume->targets, resume->count, &map, &resume->load,
                                   error);
    return r;
}

/* Loads the CUDA state of processes that still need it. An earlier resume that was killed with its
 * helpers may already have loaded some. */
static int load_states(struct resume *resume, struct error *error)
{
    struct cuda_group saved = resume->group;
    CLEANUP(free_ptr) int *states = allocate((saved.count + 1) * sizeof *states);
    CLEANUP(free_ptr)
    struct cuda_process *processes = allocate((saved.count + 1) * sizeof *processes);
    int r = cuda_group_states(&resume->group, states, error);

    saved.processes = processes;
    saved.count = 0;
    for (size_t i = 0; r == 0 && i < resume->group.count; i++) {
        if (states[i] == STASIS_CU_PROCESS_STATE_CHECKPOINTED)
            processes[saved.count++] = resume->group.processes[i];
    }
    return r < 0 ? r : cuda_group_load(&saved, -1, resume->device_map, error);
}

/* Hands the memory over for each process, which gets it when it continues. */
static int finish_device_load(struct resume *resume, struct error *error)
{
    const struct progress progress = phases_progress(resume->request->reporter);
    int r;

    if (!resume->load)
        return 0;
    phases_next(&resume->phases, "device memory");
    device_load_set_timeout(resume->load, resume->request->timeout_seconds);
    r = device_load_take(resume->load, &progress, resume->vaults, error);
    for (size_t i = 0; r == 0 && i < resume->count; i++) {
        for (size_t k = 0; r == 0 && k < resume->group.count; k++) {
            if (resume->group.processes[k].pid == resume->targets[i].inner)
                r = cuda_group_hand_back(&resume->group, k, resume->vaults[i], error);
        }
    }
    return r;
}

static int restore_gpu_state(struct resume *resume, struct error *error)
{
    int r = cuda_group_mark(&resume->group, resume->subject.directory, SUSPENSION_RECORD, error);

    /* The copy runs in the background while the driver restores the rest of the state. */
    if (r == 0)
        r = start_device_load(resume, error);
    phases_next(&resume->phases, "CUDA state");
    if (r == 0)
        r = load_states(resume, error);
    if (r == 0)
        r = fault_point("resume-loaded", error);
    if (r == 0)
        r = finish_device_load(resume, error);
    if (r == 0)
        r = fault_point("resume-ready", error);
    /* The point of no return: from here on the processes continue, even if this one is killed. */
    if (r == 0)
        r = suspension_end(resume->subject.directory, error);
    return r;
}

/* Another resume makes a new copy of all memory. Processes that have the first copy would no longer
 * share theirs with the others. */
static bool may_be_repeated(const struct resume *resume)
{
    bool shared = false, returned = false;

    for (size_t i = 0; i < resume->count; i++) {
        shared |= resume->targets[i].objects.same_count > 0;
        returned |= direct_has_memory(resume->targets[i].inner);
    }
    return !shared || !returned;
}

/* Lets the processes continue. If that fails because helpers have died, cuda_group_abort() and
 * direct_recover_memory() do what is left. If these fail, too, the tree stays suspended, and the
 * user can try again; or else the broker keeps the memory, and tries until it succeeds. */
static int resume_processes(struct resume *resume, struct error *error)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    int r = fault_point("resume-ended", &problem);

    phases_next(&resume->phases, "go on");
    if (r == 0)
        r = cuda_group_resume(&resume->group, &problem);
    if (r == 0)
        return fault_point("resume-running", error);
    r = cuda_group_abort(&resume->group, NULL);
    for (size_t i = 0; i < resume->count; i++)
        direct_recover_memory(resume->targets[i].inner, resume->vaults[i]);
    if (r == 0 || cuda_group_abort(&resume->group, NULL) == 0)
        return 0;
    if (may_be_repeated(resume))
        (void)suspension_begin(resume->subject.directory, NULL);
    error_move(error, &problem);
    return r;
}

static int truncate_shard(void *context, unsigned index, const atomic_bool *stop,
                          struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("%s/" BULK_DIRECTORY "/%u", (char *)context, index);
    int fd = open(path, O_WRONLY | O_TRUNC | O_NOFOLLOW | O_CLOEXEC);

    (void)stop;
    (void)error;
    close_fd(&fd);
    return 0;
}

static int truncate_shards(void *context, const struct progress *progress, struct error *error)
{
    (void)progress;
    return parallel_run(device_save_threads(), truncate_shard, context, error);
}

/* Truncates the files in parallel first, because one thread takes seconds to free gigabytes of
 * small pages. */
static void remove_files(const struct resume *resume)
{
    CLEANUP(free_ptr) char *path = text_copy(json_member_text(resume->record, "files"));

    if (resume->count > 0)
        (void)helper_run(truncate_shards, path, NULL, NULL);
    suspension_drop_draft(resume->subject.directory);
}

static int resume_tree(struct resume *resume, struct error *error)
{
    int r;

    phases_next(&resume->phases, "check");
    r = subject_find(resume->request, &resume->subject, error);
    if (r < 0)
        return r;
    suspension_drop_draft(resume->subject.directory);
    r = read_suspension_record(resume, error);
    if (r == 0)
        r = subject_check_runs(&resume->group, error);
    if (r == 0)
        r = restore_choose_gpus(&resume->saved.cuda, resume->request->device_map, RESTORE_ALL_GPUS,
                                &resume->device_map, error);
    if (r < 0)
        return r;
    r = restore_gpu_state(resume, error);
    if (r < 0) {
        /* The record still exists, so this returns the processes to their suspended state. */
        (void)cuda_group_abort(&resume->group, NULL);
        /* The files are read like those of a snapshot, but the advice for these does not apply. */
        if (error && (error_is(error, "snapshot-damaged") || error_is(error, "snapshot-read") ||
                      error_is(error, "snapshot-extents")))
            error->code = "suspension-damaged";
        return r;
    }
    r = resume_processes(resume, error);
    /* After a failure the record may still exist. Then the next attempt needs the saved memory. */
    if (!suspension_exists(resume->subject.directory))
        remove_files(resume);
    return r;
}

static void resume_done(struct resume *resume)
{
    device_load_free(resume->load);
    cuda_group_done(&resume->group);
    for (size_t i = 0; i < resume->count; i++) {
        close_fd(&resume->vaults[i]);
        device_objects_done(&resume->targets[i].objects);
    }
    free(resume->vaults);
    free(resume->targets);
    free(resume->device_map);
    description_done(&resume->saved);
    json_decref(resume->record);
    subject_done(&resume->subject);
    phases_done(&resume->phases);
}

int resume_run(const struct suspend_request *request, struct suspend_result *ret_result,
               struct error *error)
{
    struct resume resume = {.request = request, .subject = SUBJECT_INIT};
    int r;

    phases_begin(&resume.phases, request->reporter);
    r = resume_tree(&resume, error);
    phases_end(&resume.phases);
    if (r == 0)
        *ret_result = (struct suspend_result){
            .name = text_copy_or_null(resume.subject.name),
            .root = resume.subject.source.root,
            .bytes = (uint64_t)json_integer_value(json_object_get(resume.record, "bytes")),
            .seconds = phases_seconds(&resume.phases),
            .phases = json_incref(resume.phases.list)};
    resume_done(&resume);
    return r;
}
