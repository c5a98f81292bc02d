/* SPDX-License-Identifier: Apache-2.0 */
#include "data/store/scratch.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <time.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "data/copy/digest.h"
#include "data/format/layout.h"
#include "data/store/kept-names.h"

/* Not in <linux/magic.h>. */
#define BCACHEFS_MAGIC 0xca451a4e
#define ZFS_MAGIC 0x2fc12fc1

/* Longer than a restore may take by default (restore.restoreTimeoutSeconds of the agent). */
enum { TRASH_SECONDS = 3 * 3600 };

static const char *const prefixes[] = {
    [SCRATCH_STAGING] = ".staging-",
    [SCRATCH_TRASH] = ".trash-",
};

static uint64_t identify_host(void)
{
    CLEANUP(free_ptr) char *boot = NULL;
    CLEANUP(free_ptr) char *whole = NULL;
    char space[64] = "";
    struct digest digest = {0};
    uint64_t host;

    (void)file_read(AT_FDCWD, "/proc/sys/kernel/random/boot_id", 4096, &boot, NULL);
    if (readlink("/proc/self/ns/pid", space, sizeof space - 1) < 0)
        space[0] = 0;
    /* Pids are unique only within a pid namespace and until the machine restarts. So the host is
     * identified by both: a hash of the boot id and of the inode number of the namespace. */
    whole = text_format("%s %s", boot ? boot : "", space);
    (void)digest_bytes(whole, strlen(whole), &digest);
    memcpy(&host, digest.bytes, sizeof host);
    return host;
}

struct scratch_name scratch_name_new(enum scratch_kind kind, uint64_t version)
{
    static uint64_t count;

    return (struct scratch_name){.kind = kind,
                                 .version = version,
                                 .host = identify_host(),
                                 .pid = getpid(),
                                 .start_time = process_start_time(getpid()),
                                 .count = ++count};
}

char *scratch_name_format(const struct scratch_name *name)
{
    return text_format("%s%" PRIu64 "-%016" PRIx64 "-%d-%" PRIu64 "-%" PRIu64, prefixes[name->kind],
                       name->version, name->host, (int)name->pid, name->start_time, name->count);
}

/* Reads a number, and skips the character after it. */
static uint64_t next_number(const char **text, int base)
{
    char *end;
    uint64_t value = strtoull(*text, &end, base);

    *text = *end ? end + 1 : end;
    return value;
}

int scratch_name_parse(const char *text, struct scratch_name *ret_name)
{
    bool trash = text_starts_with(text, prefixes[SCRATCH_TRASH]);
    struct scratch_name name = {.kind = trash ? SCRATCH_TRASH : SCRATCH_STAGING};
    CLEANUP(free_ptr) char *again = NULL;
    const char *rest;

    if (!text_starts_with(text, prefixes[name.kind]))
        return -EINVAL;
    rest = text + strlen(prefixes[name.kind]);
    name.version = next_number(&rest, 10);
    name.host = next_number(&rest, 16);
    name.pid = (pid_t)(next_number(&rest, 10) & INT_MAX);
    name.start_time = next_number(&rest, 10);
    name.count = next_number(&rest, 10);
    again = scratch_name_format(&name);
    if (name.pid == 0 || !text_equal(again, text)) /* rejects all that is misspelled */
        return -EINVAL;
    *ret_name = name;
    return 0;
}

int scratch_make(int parent, const char *text)
{
    int fd;

    if (mkdirat(parent, text, 0700) < 0)
        return -errno;
    fd = openat(parent, text, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        int r = -errno;

        (void)unlinkat(parent, text, AT_REMOVEDIR);
        return r;
    }
    /* Until this lock is taken, another machine may take the directory for that of a dead writer,
     * and remove it. */
    if ((!snapshot_lock(fd, LOCK_SH | LOCK_NB) && errno == EWOULDBLOCK) ||
        faccessat(parent, text, F_OK, AT_SYMLINK_NOFOLLOW) < 0) {
        close_fd(&fd);
        return -ENOENT;
    }
    return fd;
}

bool snapshot_lock(int fd, int operation)
{
    return TEMP_FAILURE_RETRY(flock(fd, operation)) == 0;
}

bool scratch_locks_reach_all(int fd)
{
    /* Local file systems, and CephFS, whose locks are managed by the server. */
    static const uint32_t types[] = {EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC,       BTRFS_SUPER_MAGIC,
                                     F2FS_SUPER_MAGIC, BCACHEFS_MAGIC,        ZFS_MAGIC,
                                     TMPFS_MAGIC,      OVERLAYFS_SUPER_MAGIC, CEPH_SUPER_MAGIC};
    struct statfs fs;

    if (fstatfs(fd, &fs) < 0)
        return false;
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if ((uint32_t)fs.f_type == types[i])
            return true;
    }
    return false;
}

static bool is_recent(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && time(NULL) - st.st_mtime < TRASH_SECONDS;
}

enum scratch_owner scratch_claim(int versions, const char *text, const struct scratch_name *name,
                                 int *ret_lock)
{
    bool here = name->host == identify_host();
    CLEANUP(close_fd) int fd = -1;

    *ret_lock = -1;
    if (here && process_start_time(name->pid) == name->start_time)
        return SCRATCH_LIVES;
    fd = openat(versions, text, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return SCRATCH_DEAD; /* a writer can always open its own directory */
    if (name->kind == SCRATCH_TRASH && !scratch_locks_reach_all(fd) && is_recent(fd))
        return SCRATCH_READ;
    if (snapshot_lock(fd, LOCK_EX | LOCK_NB)) {
        /* Getting the lock proves nothing if the locks of other machines are not visible here. */
        if (!here && name->kind == SCRATCH_STAGING && !scratch_locks_reach_all(fd))
            return SCRATCH_UNKNOWN;
        *ret_lock = steal_fd(&fd);
        return SCRATCH_DEAD;
    }
    if (errno == EWOULDBLOCK)
        return SCRATCH_LIVES;
    /* The file system has no locks. Only processes of this machine are known to have ended. */
    return here ? SCRATCH_DEAD : SCRATCH_UNKNOWN;
}

void scratch_clean(int versions)
{
    CLEANUP(name_list_done) struct name_list names = NAME_LIST_INIT;

    if (name_list_read(versions, &names) < 0)
        return;
    for (size_t i = 0; i < names.count; i++) {
        CLEANUP(close_fd) int lock = -1;
        struct scratch_name name;

        if (scratch_name_parse(names.names[i], &name) == 0 &&
            scratch_claim(versions, names.names[i], &name, &lock) == SCRATCH_DEAD)
            (void)kept_names_remove_with(versions, names.names[i]);
    }
}
