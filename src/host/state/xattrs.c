/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/xattrs.h"

#include <errno.h>
#include <linux/limits.h>
#include <string.h>
#include <sys/xattr.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

#define MEMBER "xattrs"

static bool is_security_label(const char *name)
{
    return text_starts_with(name, "security.") && !text_equal(name, "security.capability");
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

        /* Labels were never saved, so a snapshot with one has been tampered with. */
        if (size < 0 || text_decode_hex(key, name, XATTR_NAME_MAX) < 0 || is_security_label(name))
            return -EBADMSG;
        if (fsetxattr(fd, name, value, (size_t)size, 0) < 0)
            return -errno;
    }
    return 0;
}
