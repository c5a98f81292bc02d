/* SPDX-License-Identifier: Apache-2.0 */
/* The prefetch of a working set on a FUSE file system that, like Mountpoint for S3, lets each
 * open(2) drop the cached pages of a file. */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/page.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "host/state/working-set-prefetch.h"

/* The daemon stops itself before it answers the first open(2) of the file "slow". Any other name is
 * the model, which has more blocks than the prefetch has readers, so that scouts read it, too. */
enum { NODE_MODEL = FUSE_ROOT_ID + 1, NODE_SLOW, NODES };
enum { MODEL_BYTES = 10 * (4 << 20), READ_MAXIMUM = 128 << 10, VALID_SECONDS = 3600 };

/* In shared memory. */
struct volume {
    char folder[64]; /* has the mount point "volume" */
    int device, root, mount;
    pid_t daemon;
    atomic_int opener;
    atomic_uint opens[NODES];
    atomic_uint_least64_t bytes;
};

static void send_reply(const struct volume *volume, const struct fuse_in_header *request,
                       int number, void *body, size_t size)
{
    struct fuse_out_header header = {(uint32_t)(sizeof header + size), -number, request->unique};
    const struct iovec parts[] = {{&header, sizeof header}, {body, size}};

    (void)!writev(volume->device, parts, 2);
}

static struct fuse_attr describe_node(uint64_t node)
{
    return (struct fuse_attr){.ino = node,
                              .size = node == NODE_MODEL ? MODEL_BYTES : PAGE,
                              .mode = node == FUSE_ROOT_ID ? S_IFDIR | 0755 : S_IFREG | 0644,
                              .nlink = 1};
}

static void answer_request(struct volume *volume, const struct fuse_in_header *request)
{
    static char zeros[READ_MAXIMUM];
    const void *body = request + 1;

    if (request->opcode == FUSE_INIT) {
        struct fuse_init_out init = {.major = FUSE_KERNEL_VERSION,
                                     .minor = FUSE_KERNEL_MINOR_VERSION,
                                     .max_readahead = READ_MAXIMUM};

        send_reply(volume, request, 0, &init, sizeof init);
    } else if (request->opcode == FUSE_LOOKUP) {
        const uint64_t node = text_equal(body, "slow") ? NODE_SLOW : NODE_MODEL;
        struct fuse_entry_out entry = {.nodeid = node,
                                       .entry_valid = VALID_SECONDS,
                                       .attr_valid = VALID_SECONDS,
                                       .attr = describe_node(node)};

        send_reply(volume, request, 0, &entry, sizeof entry);
    } else if (request->opcode == FUSE_GETATTR) {
        struct fuse_attr_out attributes = {.attr_valid = VALID_SECONDS,
                                           .attr = describe_node(request->nodeid)};

        send_reply(volume, request, 0, &attributes, sizeof attributes);
    } else if (request->opcode == FUSE_STATFS) {
        send_reply(volume, request, 0, &(struct fuse_statfs_out){0},
                   sizeof(struct fuse_statfs_out));
    } else if (request->opcode == FUSE_OPEN) {
        volume->opener = (int)request->pid;
        if (volume->opens[request->nodeid]++ == 0 && request->nodeid == NODE_SLOW)
            (void)raise(SIGSTOP);
        send_reply(volume, request, 0, &(struct fuse_open_out){0}, sizeof(struct fuse_open_out));
    } else if (request->opcode == FUSE_READ) {
        const size_t size = MIN(((const struct fuse_read_in *)body)->size, sizeof zeros);

        volume->bytes += size;
        send_reply(volume, request, 0, zeros, size);
    } else if (request->opcode != FUSE_FORGET && request->opcode != FUSE_BATCH_FORGET) {
        send_reply(volume, request, ENOSYS, NULL, 0);
    }
}

static int serve_volume(void *context)
{
    struct volume *volume = context;
    static struct fuse_in_header request[READ_MAXIMUM / sizeof(struct fuse_in_header)];

    while (read(volume->device, request, sizeof request) > 0 || errno == ENOENT)
        answer_request(volume, request);
    return 0;
}

static int mount_volume(void **state)
{
    struct volume *volume = helper_memory(sizeof *volume);
    CLEANUP(free_ptr) char *options = NULL, *point = NULL;
    CLEANUP(close_fd) int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);

    *volume = (struct volume){.folder = "/tmp/stasis-fuse.XXXXXX", .device = device};
    assert_non_null(mkdtemp(volume->folder));
    point = text_format("%s/volume", volume->folder);
    options = text_format("fd=%d,rootmode=40000,user_id=0,group_id=0", device);
    assert_int_equal(mkdir(point, 0700), 0);
    assert_int_equal(mount("volume", point, "fuse", 0, options), 0);
    volume->daemon = child_start(CHILD_DIES_WITH_PARENT, serve_volume, volume);
    volume->root = open(volume->folder, O_PATH | O_CLOEXEC);
    volume->mount = open(point, O_PATH | O_CLOEXEC);
    *state = volume;
    return 0;
}

static int unmount_volume(void **state)
{
    struct volume *volume = *state;
    CLEANUP(free_ptr) char *point = text_format("%s/volume", volume->folder);

    child_kill(&volume->daemon);
    close_fd(&volume->root);
    close_fd(&volume->mount);
    assert_int_equal(umount2(point, MNT_DETACH), 0);
    assert_int_equal(directory_remove_all(AT_FDCWD, volume->folder), 0);
    helper_memory_free(volume, sizeof *volume);
    return 0;
}

static json_t *describe_file(const char *path, int bytes)
{
    return json_pack("{ss s[[ii]]}", "path", path, "ranges", 0, bytes);
}

static void await_slow_open(const struct volume *volume)
{
    int status;

    assert_int_equal(waitpid(volume->daemon, &status, WUNTRACED), volume->daemon);
    assert_true(WIFSTOPPED(status));
}

static void test_the_program_finds_the_prefetched_pages(void **state)
{
    const struct volume *volume = *state;
    json_auto_t *list = json_pack("[o]", describe_file("/volume/model", MODEL_BYTES));
    CLEANUP(close_fd) int fd = openat(volume->mount, "model", O_RDONLY | O_CLOEXEC);
    struct file_prefetch *prefetch = file_prefetch_start(list, volume->root, NULL);
    char byte;

    assert_true(file_prefetch_await(prefetch, CHILD_WAIT_FOREVER));
    file_prefetch_free(prefetch, 0);
    assert_int_equal(volume->opens[NODE_MODEL], 2);
    assert_int_equal(volume->bytes, MODEL_BYTES);
    for (off_t at = 0; at < MODEL_BYTES; at += READ_MAXIMUM)
        assert_int_equal(pread(fd, &byte, 1, at), 1);
    assert_int_equal(volume->bytes, MODEL_BYTES);
}

/* Returns how often a prefetch opens the model if it gets there only when the program runs. */
static unsigned count_late_opens(const struct volume *volume, int root, const char *slow,
                                 const char *model)
{
    json_auto_t *list = json_pack("[oo]", describe_file(slow, PAGE), describe_file(model, PAGE));
    struct file_prefetch *prefetch = file_prefetch_start(list, root, NULL);
    pid_t pid;

    await_slow_open(volume);
    pid = volume->opener;
    file_prefetch_free(prefetch, getpid());
    assert_int_equal(kill(volume->daemon, SIGCONT), 0);
    assert_int_equal(child_wait(pid, CHILD_WAIT_FOREVER, NULL), 0);
    return volume->opens[NODE_MODEL];
}

static void test_a_volume_is_not_opened_beside_the_program(void **state)
{
    const struct volume *volume = *state;

    assert_int_equal(count_late_opens(volume, volume->root, "/volume/slow", "/volume/model"), 0);
}

static void test_the_image_is_read_beside_the_program(void **state)
{
    const struct volume *volume = *state;

    assert_int_equal(count_late_opens(volume, volume->mount, "/slow", "/model"), 1);
}

static void test_a_killed_prefetch_is_not_stalled(void **state)
{
    const struct volume *volume = *state;
    json_auto_t *list = json_pack("[o]", describe_file("/slow", PAGE));
    struct file_prefetch *prefetch = file_prefetch_start(list, volume->mount, NULL);
    CLEANUP(free_ptr) char *stalled = NULL;

    await_slow_open(volume);
    stalled = file_prefetch_find_trouble(prefetch, 0).path;
    assert_non_null(stalled);
    assert_string_equal(stalled, "/slow");
    assert_int_equal(kill(volume->opener, SIGKILL), 0);
    assert_int_equal(kill(volume->daemon, SIGCONT), 0);
    child_await_end(volume->opener);
    assert_null(file_prefetch_find_trouble(prefetch, 0).path);
    file_prefetch_free(prefetch, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mount_volume, unmount_volume)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_the_program_finds_the_prefetched_pages),
        TEST(test_a_volume_is_not_opened_beside_the_program),
        TEST(test_the_image_is_read_beside_the_program),
        TEST(test_a_killed_prefetch_is_not_stalled),
    };
    CLEANUP(close_fd) int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);

    if (geteuid() != 0 || device < 0 || unshare(CLONE_NEWNS) < 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0) {
        print_message("needs FUSE, and the right to mount\n");
        return 77;
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
