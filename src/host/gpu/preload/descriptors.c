/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/descriptors.h"

#include <fcntl.h>
#include <linux/kcmp.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/gpu/preload/groups.h"
#include "host/gpu/preload/ipc.h"
#include "host/gpu/preload/memory.h"

enum { CLOSE_ON_EXEC = 1 }; /* MFD_CLOEXEC, which older C libraries lack */

/* Descriptors that the program had, and may still have. Most programs close them at once, so the
 * same few numbers return. */
static struct known_descriptor {
    int fd;
    uint32_t object;
} known_descriptors[2 * VAULT_OBJECTS];
static size_t known_count;

void descriptors_note(int fd, uint32_t object)
{
    size_t i = 0;

    while (i < known_count && known_descriptors[i].fd != fd)
        i++;
    if (i == sizeof known_descriptors / sizeof known_descriptors[0])
        return;
    known_descriptors[i] = (struct known_descriptor){fd, object};
    known_count += i == known_count;
}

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

/* Each of the next two returns whether it has replaced the descriptor. */
static bool hide_descriptor(const struct known_descriptor *known, struct groups_look *look)
{
    const struct memory_object *object = memory_object_at(known->object);
    long flags = object && object->group >= 0 ? descriptor_flags(known->fd) : -1;
    int memory = flags >= 0 ? groups_take(look, object->group, object->slot) : -1;
    int file = memory >= 0 && is_same_file(memory, known->fd) ? make_file(known->object) : -1;
    bool replaces = file >= 0 && is_same_file(memory, known->fd);

    if (replaces)
        replace_file(known->fd, file, flags);
    if (file >= 0)
        (void)close(file);
    if (memory >= 0)
        (void)close(memory);
    return replaces;
}

static bool show_descriptor(const struct known_descriptor *known, struct groups_look *look)
{
    const struct memory_object *object = memory_object_at(known->object);
    long flags = object ? descriptor_flags(known->fd) : -1;
    int memory = flags >= 0 && is_file_of(known->fd, known->object)
                     ? groups_take(look, object->group, object->slot)
                     : -1;
    bool replaces = memory >= 0 && is_file_of(known->fd, known->object);

    if (replaces)
        replace_file(known->fd, memory, flags);
    if (memory >= 0)
        (void)close(memory);
    return replaces;
}

/* Forgets the descriptors that the program has closed. */
static void replace_descriptors(bool (*replace)(const struct known_descriptor *known,
                                                struct groups_look *look))
{
    struct groups_look look = GROUPS_LOOK_INIT;
    size_t kept = 0;

    for (size_t i = 0; i < known_count; i++) {
        if (replace(&known_descriptors[i], &look))
            known_descriptors[kept++] = known_descriptors[i];
    }
    known_count = kept;
    groups_look_end(&look);
}

void descriptors_hide(void)
{
    replace_descriptors(hide_descriptor);
}

void descriptors_show(void)
{
    replace_descriptors(show_descriptor);
}

int descriptors_resolve(int fd)
{
    struct stasis_cu_ipc_mem_handle handle;

    return read_file(fd, &handle) ? ipc_request(&handle) : -1;
}
