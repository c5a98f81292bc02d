/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A program file can give capabilities to the user who starts it (capabilities(7), "File
 * capabilities"). A server that runs as an unprivileged user and listens on port 80 gets them that
 * way. The target, whose command only sleeps, has none. So this reads what the target's own copy of
 * the program would give to the target's user. authority-rule.c decides how much of that counts.
 */
#include <fcntl.h>
#include <linux/capability.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/criu/images/images.h"
#include "host/files/ids.h"
#include "operations/restore/container/authority.h"

/* Returns whether the target's user may execute the file, by its owner and mode only. */
static bool may_run(const struct authority *authority, const struct stat *st)
{
    const struct credentials *own = &authority->credentials;
    uint32_t user = id_as_inside(&authority->ids.users, st->st_uid);
    uint32_t group = id_as_inside(&authority->ids.groups, st->st_gid);
    unsigned shift = user == own->users[1] ? 6 : credentials_have_group(own, group) ? 3 : 0;

    return S_ISREG(st->st_mode) && st->st_mode >> shift & S_IXOTH;
}

/* `file` may be open with O_PATH, which suffices for a program that can't be read. */
static uint64_t read_program_capabilities(const struct authority *authority, int file)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/self/fd/%d", file);
    char value[XATTR_CAPS_SZ_3];
    struct statvfs mount;
    struct stat st;
    ssize_t length;

    /* With these flags of a mount, its programs give no capabilities. */
    if (file < 0 || fstat(file, &st) < 0 || !may_run(authority, &st) ||
        fstatvfs(file, &mount) < 0 || mount.f_flag & (ST_NOSUID | ST_NOEXEC))
        return 0;
    length = getxattr(path, "security.capability", value, sizeof value);
    return length < 0 ? 0 : attribute_capabilities(&authority->ids, value, (size_t)length);
}

uint64_t authority_program_capabilities(const struct authority *authority, int images, pid_t pid)
{
    CLEANUP(free_ptr) char *name = NULL;
    CLEANUP(close_fd) int file = -1;

    if (criu_images_program(images, pid, &name, NULL) < 0)
        return 0;
    file = file_open_in_root(authority->root, name, O_PATH, 0);
    return read_program_capabilities(authority, file);
}

uint64_t authority_live_program_capabilities(const struct authority *authority, int process)
{
    CLEANUP(close_fd) int file = openat(process, "exe", O_PATH | O_CLOEXEC);

    return read_program_capabilities(authority, file);
}
