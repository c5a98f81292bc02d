/* SPDX-License-Identifier: Apache-2.0 */
#include "extra/xattrs.h"

#include <errno.h>
#include <linux/limits.h>
#include <string.h>
#include <sys/xattr.h>

#include "basic/cleanup.h"
#include "basic/text.h"

#define MEMBER "xattrs"

static bool is_security_label(const char *name)
{
    return text_starts_with(name, "security.") && !text_equal(name, "security.capability");
}

int xattrs_read(int directory, const char *file, int maximum, json_t *entry)
{
    /* Before Linux 6.13, no call reads attributes relative to a directory descriptor. */
    CLEANUP(free_ptr) char *path = text_format("/proc/self/fd/%d/%s", directory, file);
    char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
    ssize_t length = llistxattr(path, names, sizeof names);
    int bytes = 0;

    if (length < 0)
        return errno == ENOTSUP ? 0 : -errno;
    for (const char *name = names; name < names + length; name += strlen(name) + 1) {
        CLEANUP(free_ptr) char *key = NULL, *text = NULL;
        ssize_t size;

        if (is_security_label(name))
            continue;
        size = lgetxattr(path, name, value, sizeof value);
        if (size < 0)
            return -errno;
        if (bytes == 0)
            (void)json_object_set_new(entry, MEMBER, json_object());
        bytes += (int)strlen(name) + (int)size;
        if (bytes > maximum)
            return -E2BIG;
        key = text_encode_hex(name, strlen(name));
        text = text_encode_hex(value, (size_t)size);
        if (json_object_set_new(json_object_get(entry, MEMBER), key, json_string(text)) < 0)
            return -ENOMEM;
    }
    return bytes;
}

bool xattrs_of_descriptor_exist(int process, int fd)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/self/fd/%d/fd/%d", process, fd);
    char names[XATTR_LIST_MAX];
    ssize_t length = listxattr(path, names, sizeof names);

    for (ssize_t at = 0; at < length; at += (ssize_t)strlen(names + at) + 1) {
        if (!is_security_label(names + at))
            return true;
    }
    return length < 0 && errno == E2BIG;
}

int xattrs_apply(int fd, const json_t *entry)
{
    const char *key;
    json_t *text;

    json_object_foreach(json_object_get(entry, MEMBER), key, text)
    {
        char name[XATTR_NAME_MAX + 1] = "", value[XATTR_SIZE_MAX];
        int size = text_decode_hex(json_string_value(text), value, sizeof value);

        /* xattrs_read() never saves a label, so a snapshot with one has been tampered with. */
        if (size < 0 || text_decode_hex(key, name, XATTR_NAME_MAX) < 0 || is_security_label(name))
            return -EBADMSG;
        if (fsetxattr(fd, name, value, (size_t)size, 0) < 0)
            return -errno;
    }
    return 0;
}
