/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/mount.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

int mount_add_attributes(int mount, uint64_t attributes, int users, unsigned flags)
{
    struct mount_attr attribute = {.attr_set = attributes};

    if (users >= 0) {
        attribute.attr_set |= MOUNT_ATTR_IDMAP;
        attribute.userns_fd = (uint64_t)users;
    }
    return syscall(SYS_mount_setattr, mount, "", AT_EMPTY_PATH | flags, &attribute,
                   sizeof attribute) < 0
               ? -errno
               : 0;
}

bool mount_option_next(char **cursor, char **ret_name, char **ret_value)
{
    char *from = *cursor, *to = from, *value = NULL;
    bool quoted = false;

    if (!*from)
        return false;
    for (; *from && (quoted || *from != ','); from++) {
        if (*from == '"') {
            quoted = !quoted;
        } else if (*from == '=' && !value) {
            *to++ = 0;
            value = to;
        } else {
            *to++ = *from;
        }
    }
    *ret_name = *cursor;
    *ret_value = value;
    *cursor = from + (*from != 0);
    *to = 0;
    return true;
}

char *mount_option_find(const char *options, const char *wanted)
{
    CLEANUP(free_ptr) char *copy = text_copy(options);
    char *cursor = copy, *name, *value;

    while (mount_option_next(&cursor, &name, &value)) {
        if (text_equal(name, wanted))
            return text_copy_or_null(value);
    }
    return NULL;
}

int mount_make_labeled_tmpfs(const char *source, const char *size, const char *mode,
                             const char *label, unsigned attributes)
{
    /* mount(2) could only create a file system at a path, where other processes would see it. */
    CLEANUP(close_fd) int context = (int)syscall(SYS_fsopen, "tmpfs", FSOPEN_CLOEXEC);
    int mount;

    if (context < 0 ||
        syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "source", source, 0) < 0 ||
        syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "size", size, 0) < 0 ||
        syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "mode", mode, 0) < 0 ||
        (label && syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, "context", label, 0) < 0) ||
        syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0)
        return -errno;
    mount = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, attributes);
    return mount < 0 ? -errno : mount;
}

int mount_make_tmpfs(const char *source, const char *size, const char *mode, unsigned attributes)
{
    return mount_make_labeled_tmpfs(source, size, mode, NULL, attributes);
}

int mount_make_like(const char *type, const char *options, uint64_t attributes)
{
    CLEANUP(close_fd) int context = (int)syscall(SYS_fsopen, type, FSOPEN_CLOEXEC);
    CLEANUP(free_ptr) char *copy = text_copy(options ? options : "");
    char *cursor = copy, *name, *value;
    int mount;

    if (context < 0)
        return -errno;
    while (mount_option_next(&cursor, &name, &value)) {
        if (value)
            (void)syscall(SYS_fsconfig, context, FSCONFIG_SET_STRING, name, value, 0);
    }
    if (syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0)
        return -errno;
    mount = (int)syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, attributes);
    return mount < 0 ? -errno : mount;
}

int directory_restrict(int *directory, int users)
{
    /* OPEN_TREE_CLONE makes a bind mount that is attached nowhere. Its attributes apply to those
     * who use this descriptor, and the path that other programs use stays unchanged. The mount ends
     * with its last descriptor. */
    CLEANUP(close_fd)
    int tree = (int)syscall(SYS_open_tree, *directory, "",
                            OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH);
    int restricted, r = tree < 0 ? -errno : mount_add_attributes(tree, MOUNT_RESTRICTED, users, 0);

    if (r < 0)
        return r;
    /* open_tree(2) returns an O_PATH descriptor, with which a directory can't be read. */
    restricted = openat(tree, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (restricted < 0)
        return -errno;
    close_fd(directory);
    *directory = restricted;
    return 0;
}
