/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens the store of an operation. Usually it is below storage.basePath, and
 * depends on the namespace of the container, which comes from the runtime and not from the order.
 * With accessMode podMount it is a volume of the pod. Then this process mounts the volume for
 * itself, in a mount namespace of its own, so that it stays when the container ends.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "base/proc/mounts.h"
#include "base/proc/namespaces.h"
#include "base/proc/process.h"
#include "base/protocol/vocabulary.h"
#include "data/store/store.h"
#include "host/container/view.h"
#include "kube/auto/messages.h"
#include "kube/client/object.h"
#include "programs/agent/operations/operation.h"

static int claim_error(const struct operation *operation, struct error *error, int number,
                       const char *what)
{
    return error_set(error, "pod-storage", number, "The volume at '%s' of container '%s' %s",
                     operation->order->claim_path, operation->order->container, what);
}

/* Finds the volume at the path, which must be its mount point. */
static int find_volume(const struct operation *operation, const struct container_view *view,
                       const struct mount **ret_volume, struct error *error)
{
    /* From the end, because a later mount covers an earlier one at the same path. */
    for (size_t i = view->mounts.count; i-- > 0;) {
        if (!text_equal(view->mounts.mounts[i].point, operation->order->claim_path))
            continue;
        /* The agent would otherwise write with all rights into the image, or into something that
         * the container has mounted there itself. */
        *ret_volume = &view->mounts.mounts[i];
        if (view->roles[i] == MOUNT_VOLUME)
            return 0;
        break;
    }
    return claim_error(operation, error, 0, "is not a volume in the running container");
}

static bool has_mapped_ids(const struct mount *mount)
{
    return strstr(mount->options, "idmapped") != NULL;
}

/* Returns where the files of a volume are below another mount, or NULL if that one has other files
 * or mapped ids as well. The caller frees it. */
static char *find_below(const struct mount *mount, const struct mount *volume)
{
    size_t length = text_equal(mount->root, "/") ? 0 : strlen(mount->root);

    if (mount->device != volume->device || has_mapped_ids(mount) ||
        strncmp(volume->root, mount->root, length) != 0 || !strchr("/", volume->root[length]))
        return NULL;
    return text_format("%s%s", mount->point, volume->root + length);
}

/* `mounts`: a mount namespace, in which `path` is. */
static int clone_inside(int mounts, const char *path)
{
    CLEANUP(close_fd) int own = open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC);
    CLEANUP(close_fd) int root = -1;
    CLEANUP(close_fd) int directory = -1;
    int tree;

    /* open_tree(2) with OPEN_TREE_CLONE copies a mount without attaching it. The kernel allows that
     * only for mounts of the caller's own namespace. So this process enters the other one, copies
     * the mount, and returns. The copy is a descriptor, which is valid in any namespace. */
    if (own < 0 || setns(mounts, CLONE_NEWNS) < 0)
        return -errno;
    root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    path += strspn(path, "/");
    /* The path has no symbolic links, unless the pod has just made one in its volume. */
    tree = directory = file_open_beneath(root, *path ? path : ".", O_PATH | O_DIRECTORY, 0);
    if (directory >= 0) {
        tree =
            (int)syscall(SYS_open_tree, directory, "", OPEN_TREE_CLONE | O_CLOEXEC | AT_EMPTY_PATH);
        if (tree < 0)
            tree = -errno;
    }
    if (setns(own, CLONE_NEWNS) < 0)
        _exit(1); /* paths would mean files of the other namespace */
    return tree;
}

static bool is_same_directory(int a, int b)
{
    struct stat of_a, of_b;

    return fstat(a, &of_a) == 0 && fstat(b, &of_b) == 0 && of_a.st_dev == of_b.st_dev &&
           of_a.st_ino == of_b.st_ino;
}

/* The volumes of a pod with a user namespace are mounted with mapped ids, and refuse files of our
 * root. So this uses a mount from which the runtime may have made them. */
static int clone_unmapped(const struct container_view *view, const struct mount *volume)
{
    CLEANUP(mount_table_done) struct mount_table table = MOUNT_TABLE_INIT;
    CLEANUP(close_fd) int process = -1;
    CLEANUP(close_fd) int mounts = -1;
    CLEANUP(close_fd) int mapped = container_open_directory(view, volume->point);
    pid_t starter;
    int r = container_find_starter(view->pid, &starter, NULL);

    if (r == 0)
        r = process_open(starter, &process, NULL);
    if (r == 0)
        r = mount_table_read_at(process, &table, NULL);
    if (r == 0)
        r = namespace_open(process, NAMESPACE_MOUNT, &mounts, NULL);
    for (size_t i = 0; r == 0 && i < table.count; i++) {
        CLEANUP(free_ptr) char *path = find_below(&table.mounts[i], volume);
        CLEANUP(close_fd) int tree = path ? clone_inside(mounts, path) : -1;

        if (tree >= 0 && is_same_directory(tree, mapped)) /* another mount may cover that path */
            return steal_fd(&tree);
    }
    return r < 0 ? r : -ENOENT;
}

static int clone_volume(const struct container_view *view, const struct mount *volume)
{
    CLEANUP(close_fd) int mounts = -1;
    int r;

    if (has_mapped_ids(volume))
        return clone_unmapped(view, volume);
    r = namespace_open(view->process, NAMESPACE_MOUNT, &mounts, NULL);
    return r < 0 ? r : clone_inside(mounts, volume->point);
}

static int mount_claim(int tree, const char *path)
{
    /* In a new mount namespace the node does not see the mount, and it disappears with this
     * process, even after SIGKILL. Private propagation keeps it from other namespaces. */
    if (unshare(CLONE_NEWNS) < 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0)
        return -errno;
    if (mkdir(path, 0700) < 0 && errno != EEXIST)
        return -errno;
    if (syscall(SYS_move_mount, tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) < 0)
        return -errno;
    return 0;
}

static int open_claim(struct operation *operation, const struct container_view *view,
                      struct error *error)
{
    CLEANUP(close_fd) int tree = -1;
    CLEANUP(free_ptr) char *claims = text_format("%s/claims", operation->settings->state_directory);
    const struct mount *volume = NULL;
    int r = find_volume(operation, view, &volume, error);

    if (r < 0)
        return r;
    tree = clone_volume(view, volume);
    if (tree < 0)
        return claim_error(operation, error, tree, "could not be reached");
    /* The pod can write to its volume meanwhile. With this attribute the kernel follows no symbolic
     * link in it, so a link can't lead the agent to a file of the node. */
    r = mount_add_attributes(tree, MOUNT_RESTRICTED, -1, 0);
    if (r < 0)
        return claim_error(operation, error, r,
                           "can't be mounted without symbolic links, which needs Linux 5.14");
    r = directory_create_all(claims, 0700);
    if (r == 0) {
        operation->claim = text_format("%s/%s", claims, operation->order->key);
        r = mount_claim(tree, operation->claim);
    }
    if (r < 0)
        return claim_error(operation, error, r, "could not be mounted for the agent");
    return 0;
}

/* A pod waits for its restore or for its first snapshot, and could do without. With the label, the
 * price of that is known. */
struct store_wait operation_store_wait(const struct order *order, const struct auto_answer *answer,
                                       const struct agent_settings *settings)
{
    const unsigned usual =
        settings->store_timeout_sec ? settings->store_timeout_sec : AUTO_STORE_SECONDS;
    unsigned seconds = usual;

    if (!answer)
        return (struct store_wait){.timeout = order->kind == ORDER_RESTORE ? usual : 0};
    if (!settings->store_timeout_sec)
        seconds = auto_store_seconds(answer->cold_seconds);
    /* A server may need its time to confirm a large pack. */
    return (struct store_wait){.timeout = order->starts_source ? MAX(seconds, usual) : seconds,
                               .outage = seconds};
}

/* Returns whether the operation follows from an answer of the operator. */
static bool read_operator_answer(const struct operation *operation, struct auto_answer *ret_answer)
{
    return (operation->order->question || operation->order->kind == ORDER_PREFETCH) &&
           auto_answer_parse(kube_annotation(operation->pod, ANNOTATION_AUTO_ANSWER),
                             kube_uid(operation->pod), ret_answer);
}

/* stasis-transfer inherits the variable from this process. */
static void set_store_timeout(unsigned seconds)
{
    CLEANUP(free_ptr) char *text = text_format("%u", seconds);

    if (seconds > 0)
        (void)setenv("STASIS_STORE_TIMEOUT", text, 1);
}

static bool replaces_tainted_version(const struct operation *operation)
{
    struct auto_report report;

    return operation->order->starts_source &&
           auto_report_parse(kube_annotation(operation->pod, ANNOTATION_AUTO_REPORT),
                             kube_uid(operation->pod), &report) &&
           is_tainted_snapshot(report.why_outdated.code);
}

int operation_open_store(struct operation *operation, struct error *error)
{
    const struct agent_settings *settings = operation->settings;
    struct auto_answer answer = {0};
    const bool labelled = read_operator_answer(operation, &answer);
    const struct store_wait wait =
        operation_store_wait(operation->order, labelled ? &answer : NULL, settings);
    const struct store_options options = {
        .scratch = settings->scratch_directory,
        .cache = settings->cache,
        .shares_nothing = replaces_tainted_version(operation),
        .transfer.outage_seconds = wait.outage,
        .digest = answer.digest,
        .keys = settings->keys_directory,
        .needs_signature = true,
        .tenant = agent_settings_tenant(settings, operation->container.pod_namespace)};
    CLEANUP(free_ptr) char *url = NULL;

    if (operation->order->claim_path) {
        CLEANUP(container_view_done) struct container_view view = CONTAINER_VIEW_INIT;
        int r = container_view_read(operation->container.pid, &view, error);

        if (r == 0)
            r = open_claim(operation, &view, error);
        if (r < 0)
            return r;
    }
    url = operation->claim ? text_copy(operation->claim)
                           : agent_settings_store(settings, operation->container.pod_namespace);
    set_store_timeout(wait.timeout);
    operation->caches_document = *answer.digest;
    operation->opened_usec = clock_now_usec();
    return store_open(url, &options, &operation->store, error);
}

/* A successful operation knows its time better: a restore goes on to watch its program. */
static void record_traffic(struct operation *operation)
{
    const struct store_traffic traffic = store_traffic(operation->store);
    const json_t *known = json_object_get(operation->result, "seconds");
    double seconds = known ? json_number_value(known) : clock_seconds_since(operation->opened_usec);

    (void)json_object_set_new(
        operation->result, "traffic",
        json_build("{sI sI sI sI sI sI sf}", "received", (json_int_t)traffic.received, "sent",
                   (json_int_t)traffic.sent, "cached", (json_int_t)traffic.cached, "requests",
                   (json_int_t)traffic.requests, "retries", (json_int_t)traffic.retries, "hedges",
                   (json_int_t)traffic.hedges, "seconds", seconds));
}

void operation_close_store(struct operation *operation)
{
    if (operation->store && !store_directory(operation->store))
        record_traffic(operation);
    store_free(STEAL_PTR(operation->store));
    if (!operation->claim)
        return;
    /* The mount would end with this process's namespace, but its directory would stay on the node.
     * MNT_DETACH also works while a file of the volume is still open. */
    (void)umount2(operation->claim, MNT_DETACH);
    (void)rmdir(operation->claim);
    free(STEAL_PTR(operation->claim));
}
