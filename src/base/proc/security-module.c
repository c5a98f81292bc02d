/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/security-module.h"

#include <fcntl.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/credentials.h"

enum { ATTRIBUTE_MAXIMUM = 4096 };

enum security_module security_module_find(void)
{
    CLEANUP(free_ptr) char *text = NULL;

    /* AppArmor also shows its labels in a directory of its own (Linux 5.8). */
    if (file_read(AT_FDCWD, "/proc/self/attr/apparmor/current", ATTRIBUTE_MAXIMUM, &text, NULL) ==
        0)
        return SECURITY_MODULE_APPARMOR;
    /* A context is "user:role:type", mostly with a level. Without a policy it is "kernel". */
    text = security_label_read(0);
    return text && strchr(text, ':') != strrchr(text, ':') ? SECURITY_MODULE_SELINUX
                                                           : SECURITY_MODULE_NONE;
}

const char *security_module_name(enum security_module module)
{
    switch (module) {
    case SECURITY_MODULE_SELINUX:
        return "SELinux";
    case SECURITY_MODULE_APPARMOR:
        return "AppArmor";
    default:
        return "no security module";
    }
}

int selinux_is_enforcing(void)
{
    CLEANUP(free_ptr) char *text = NULL;
    int r = file_read(AT_FDCWD, "/sys/fs/selinux/enforce", 16, &text, NULL);

    /* A container in the host's pid namespace finds the file among those of the host. */
    if (r < 0)
        r = file_read(AT_FDCWD, "/proc/1/root/sys/fs/selinux/enforce", 16, &text, NULL);
    return r < 0 ? r : text[0] == '1';
}

char *security_label_read(pid_t pid)
{
    CLEANUP(free_ptr)
    char *path =
        pid ? text_format("/proc/%d/attr/current", (int)pid) : text_copy("/proc/self/attr/current");
    CLEANUP(free_ptr) char *text = NULL;

    return file_read(AT_FDCWD, path, ATTRIBUTE_MAXIMUM, &text, NULL) < 0 ? NULL
                                                                         : label_normalize(text);
}
