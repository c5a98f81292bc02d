/* SPDX-License-Identifier: Apache-2.0 */
#include "gpumem/preload/descriptors.h"

#include <fcntl.h>
#include <linux/kcmp.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "gpumem/preload/groups.h"
#include "gpumem/preload/ipc.h"
#include "gpumem/preload/memory.h"

enum { CLOSE_ON_EXEC = 1 }; /* MFD_CLOEXEC, which older C libraries lack */

/* The program may have closed a descriptor, and its number be that of another device of the driver.
 * So kcmp(2) compares the open files. Where that is not permitted, the descriptor stays. */
static bool is_same_file(int a, int b)
{
    pid_t self = getpid();

    return syscall(SYS_kcmp, self, self, KCMP_FILE, a, b) == 0;
}

/* Returns the flags of a descriptor, or -1 if it is closed. The function fcntl(3) of a new glibc is
 * not in older ones. */
static long descriptor_flags(int fd)
{
    return syscall(SYS_fcntl, fd, F_GETFD);
}

/* Replaces the file of a descriptor. The program's threads run, and may close the descriptor at any
 * time, or get its number for another file. So the caller prepares `fd` first, and checks the
 * descriptor directly before this call. `flags`: from before the check. */
static void replace_file(int number, int fd, long flags)
{
    (void)dup3(fd, number, flags & FD_CLOEXEC ? O_CLOEXEC : 0);
}

static int make_file(uint32_t object)
{
    struct stasis_cu_ipc_mem_handle handle;
    int fd = ipc_make_handle(object, &handle)
                 ? (int)syscall(SYS_memfd_create, "stasis-gpumem", CLOSE_ON_EXEC)
                 : -1;

    if (fd >= 0 && write(fd, &handle, sizeof handle) == sizeof handle)
        return fd;
    if (fd >= 0)
        (void)close(fd);
    return -1;
}

static bool read_file(int fd, struct stasis_cu_ipc_mem_handle *handle)
{
    return pread(fd, handle, sizeof *handle, 0) == sizeof *handle;
}

/* Whether a descriptor still has the file that descriptors_hide() has given it. */
static bool is_file_of(int fd, uint32_t object)
{
    struct stasis_cu_ipc_mem_handle handle;

    return read_file(fd, &handle) && ipc_is_handle_of(&handle, object);
}

void descriptors_hide(void)
{
    struct groups_look look = GROUPS_LOOK_INIT;

    for (uint32_t i = 0; i < VAULT_OBJECTS; i++) {
        struct memory_object *object = memory_object_at(i);
        int memory, file;
        long flags;

        if (!object || object->descriptor == 0 || object->group < 0)
            continue;
        flags = descriptor_flags(object->descriptor);
        if (flags < 0) { /* most programs close it at once */
            object->descriptor = 0;
            continue;
        }
        memory = groups_take(&look, object->group, object->slot);
        file = memory >= 0 && is_same_file(memory, object->descriptor) ? make_file(i) : -1;
        if (file >= 0 && is_same_file(memory, object->descriptor))
            replace_file(object->descriptor, file, flags);
        else
            object->descriptor = 0;
        if (file >= 0)
            (void)close(file);
        if (memory >= 0)
            (void)close(memory);
    }
    groups_look_end(&look);
}

void descriptors_show(void)
{
    struct groups_look look = GROUPS_LOOK_INIT;

    for (uint32_t i = 0; i < VAULT_OBJECTS; i++) {
        struct memory_object *object = memory_object_at(i);
        int memory = -1;
        long flags;

        if (!object || object->descriptor == 0)
            continue;
        flags = descriptor_flags(object->descriptor);
        if (flags >= 0 && is_file_of(object->descriptor, i))
            memory = groups_take(&look, object->group, object->slot);
        if (memory >= 0 && is_file_of(object->descriptor, i))
            replace_file(object->descriptor, memory, flags);
        else
            object->descriptor = 0;
        if (memory >= 0)
            (void)close(memory);
    }
    groups_look_end(&look);
}

int descriptors_resolve(int fd)
{
    struct stasis_cu_ipc_mem_handle handle;

    return read_file(fd, &handle) ? ipc_request(&handle) : -1;
}
