/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/memory/amx.h"

#include <cpuid.h>
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/threads.h"
#include "host/criu/inside/core/tracee.h"

/* Requests of arch_prctl(2), since Linux 5.16 and 5.17. */
enum {
    GET_SUPPORTED = 0x1021,
    GET_PERMITTED = 0x1022,
    REQUEST_PERMISSION = 0x1023,
    GET_GUEST_PERMITTED = 0x1024,
    REQUEST_GUEST_PERMISSION = 0x1025,
};

/* State components of the XSAVE area. A test build (tests/root/amx.py) uses registers of AVX-512
 * instead, which more machines have, and hides them from CRIU. */
#ifdef AMX_STAND_IN
enum { CONFIGURATION = 5, DATA = 7, PERMISSION = 1 };
#else
enum { CONFIGURATION = 17, DATA = 18, PERMISSION = DATA };
#endif

enum {
    HEADER = 512, /* offset in the XSAVE area of a mask: the components that are not in their
                     initial state */
    AREA_MAXIMUM = 16384,
    AREA_PAGES = AREA_MAXIMUM + 4096, /* the area and a page of code behind it */
    RECORDS_MAXIMUM = 1 << 20,
};

static const uint64_t components_mask = 1ULL << CONFIGURATION | 1ULL << DATA;

struct saved_thread {
    uint32_t process, thread, permissions, components;
    pid_t criu_id; /* the thread's id in CRIU's pid namespace; 0 when restoring */
};

static struct {
    bool active, restoring;
    bool seized; /* CRIU has begun with the processes; before, it only probes the kernel */
    int proc, images, file;
    struct saved_thread *saved;
    size_t count, capacity;
    struct {
        uint32_t offset, size;
    } configuration, data;
} amx = {.proc = -1, .images = -1, .file = -1};

static uint8_t area[AREA_MAXIMUM] __attribute__((aligned(64)));

static int report_amx_error(int r, pid_t thread, const char *what)
{
    if (r < 0 && print_on_level)
        print_on_level(1, "Error (stasis): AMX: %s, thread %d: %s\n", what, (int)thread,
                       strerror(-r));
    return r;
}

/* Whether the kernel supports AMX. Finds out where the two components are in the XSAVE area. */
static bool find_tile_layout(void)
{
    unsigned a, b, c, d;
    uint64_t mask = 0;

    if (syscall(SYS_arch_prctl, GET_SUPPORTED, &mask) < 0 ||
        (mask & components_mask) != components_mask)
        return false;
    if (!__get_cpuid_count(0xd, CONFIGURATION, &a, &b, &c, &d))
        return false;
    amx.configuration.size = a;
    amx.configuration.offset = b;
    if (!__get_cpuid_count(0xd, DATA, &a, &b, &c, &d))
        return false;
    amx.data.size = a;
    amx.data.offset = b;
    return amx.configuration.size <= AMX_CONFIGURATION_SIZE && amx.data.size <= AMX_DATA_SIZE &&
           amx.configuration.offset + amx.configuration.size <= AREA_MAXIMUM &&
           amx.data.offset + amx.data.size <= AREA_MAXIMUM;
}

static int add_saved_thread(const struct amx_record *record, pid_t criu_id)
{
    if (amx.count == amx.capacity) {
        size_t capacity = amx.capacity ? 2 * amx.capacity : 64;
        struct saved_thread *grown =
            capacity > RECORDS_MAXIMUM ? NULL : realloc(amx.saved, capacity * sizeof *grown);

        if (!grown)
            return -ENOMEM;
        amx.saved = grown;
        amx.capacity = capacity;
    }
    amx.saved[amx.count++] = (struct saved_thread){
        record->process, record->thread, record->permissions, record->components, criu_id};
    return 0;
}

/* Returns 1, 0 at the end of the file, or -EBADMSG. */
static int read_amx_record(size_t index, struct amx_record *ret)
{
    ssize_t n = pread(amx.file, ret, sizeof *ret, (off_t)(index * sizeof *ret));

    return n == sizeof *ret ? 1 : n == 0 ? 0 : -EBADMSG;
}

static void read_saved_records(void)
{
    struct amx_record record;
    int r;

    while ((r = read_amx_record(amx.count, &record)) > 0) {
        r = add_saved_thread(&record, 0);
        if (r < 0)
            break;
    }
    if (r < 0)
        _exit(INSIDE_FAILED);
}

void amx_begin(int images)
{
    int file = openat(images, AMX_FILE, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

    amx.restoring = file >= 0;
    amx.active = find_tile_layout() || amx.restoring;
    if (!amx.active)
        return;
    amx.file = fd_move_up(file);
    amx.images = fd_move_up(dup(images));
    amx.proc = fd_move_up(open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (amx.restoring)
        read_saved_records();
}

/* Reads the extended state of a stopped thread into `area`. */
static int read_state(pid_t thread, size_t *ret_length)
{
    struct iovec all = {.iov_base = area, .iov_len = sizeof area};

    if (syscall(SYS_ptrace, PTRACE_GETREGSET, thread, NT_X86_XSTATE, &all) < 0)
        return -errno;
    *ret_length = all.iov_len;
    return all.iov_len >= amx.data.offset + amx.data.size &&
                   all.iov_len >= amx.configuration.offset + amx.configuration.size
               ? 0
               : -ENODATA;
}

static uint64_t used_components(void)
{
    uint64_t used;

    memcpy(&used, area + HEADER, sizeof used);
    return used;
}

static void state_to_record(struct amx_record *record)
{
    uint64_t used = used_components();

    if (used & 1ULL << CONFIGURATION) {
        record->components |= 1;
        memcpy(record->configuration, area + amx.configuration.offset, amx.configuration.size);
    }
    if (used & 1ULL << DATA) {
        record->components |= 2;
        memcpy(record->data, area + amx.data.offset, amx.data.size);
    }
}

/* Changes the two AMX components of `area` and keeps the others. */
static void record_to_state(const struct amx_record *record)
{
    uint64_t used = used_components() & ~components_mask;

    if (record->components & 1)
        used |= 1ULL << CONFIGURATION;
    if (record->components & 2)
        used |= 1ULL << DATA;
    memcpy(area + HEADER, &used, sizeof used);
    memcpy(area + amx.configuration.offset, record->configuration, amx.configuration.size);
    memcpy(area + amx.data.offset, record->data, amx.data.size);
}

/* The kernel writes the answer to the memory of the process that asks, so the process needs some
 * room for it. */
static long read_permission(struct tracee *tracee, unsigned long room, long option, uint32_t bit,
                            uint32_t *permissions)
{
    uint64_t mask = 0;
    long r = tracee_call(tracee, SYS_arch_prctl, option, (long)room, 0, 0);

    if (r == 0)
        r = tracee_read(tracee, room, &mask, sizeof mask);
    if (r == 0 && mask & 1ULL << PERMISSION)
        *permissions |= bit;
    return r;
}

static int read_permissions(pid_t thread, uint32_t *ret)
{
    struct tracee tracee;
    unsigned long room;
    int returned;
    /* The kernel tells only the process itself which components it may use. So a stopped thread of
     * the process makes the system call. */
    long r = tracee_borrow(&tracee, amx.proc, thread);

    if (r == -ENOTSUP) /* a 32-bit program, which can't use tiles */
        return 0;
    if (r < 0)
        return (int)r;
    room = tracee_map(&tracee, sizeof(uint64_t), PROT_READ | PROT_WRITE);
    r = room ? read_permission(&tracee, room, GET_PERMITTED, AMX_PERMITTED, ret) : -ENOMEM;
    if (r == 0) /* Linux 5.16 does not have it, which is no error */
        (void)read_permission(&tracee, room, GET_GUEST_PERMITTED, AMX_GUEST_PERMITTED, ret);
    if (room)
        tracee_unmap(&tracee, room, sizeof(uint64_t));
    returned = tracee_return(&tracee);
    return r < 0 ? (int)r : returned;
}

static int write_amx_record(const struct amx_record *record, pid_t criu_id)
{
    if (amx.file < 0)
        amx.file = fd_move_up(
            openat(amx.images, AMX_FILE, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600));
    if (amx.file < 0)
        return -errno;
    if (pwrite(amx.file, record, sizeof *record, (off_t)(amx.count * sizeof *record)) !=
        sizeof *record)
        return -ENOSPC;
    return add_saved_thread(record, criu_id);
}

static const struct saved_thread *find_saved_thread(pid_t thread)
{
    for (size_t i = 0; i < amx.count; i++) {
        if (amx.saved[i].criu_id == thread)
            return &amx.saved[i];
    }
    return NULL;
}

/* Saves a thread once, when CRIU reads its extended state for the first time. */
static int save_tiles(pid_t thread)
{
    struct amx_record record = {0};
    struct thread_ids ids;
    size_t length;
    int r;

    if (find_saved_thread(thread))
        return 0;
    r = thread_ids_read(amx.proc, thread, &ids);
    if (r == 0)
        r = read_state(thread, &length);
    if (r < 0)
        return r;
    record.process = ids.process;
    record.thread = ids.thread;
    state_to_record(&record);
    /* The permission belongs to the process, so one of its threads is enough. */
    if (ids.main)
        r = read_permissions(thread, &record.permissions);
    if (r == 0 && (record.permissions || record.components))
        r = write_amx_record(&record, thread);
    return r;
}

/* For a source that runs on. */
static int return_tiles_to_source(pid_t thread)
{
    const struct saved_thread *saved_thread = find_saved_thread(thread);
    struct amx_record record, now = {0};
    size_t length;
    int r;

    if (!saved_thread || !saved_thread->components)
        return 0;
    if (read_amx_record((size_t)(saved_thread - amx.saved), &record) <= 0)
        return -EIO;
    r = read_state(thread, &length);
    if (r < 0)
        return r == -ESRCH ? 0 : r; /* the thread has ended, or is about to */
    state_to_record(&now);
    if (now.components == record.components &&
        memcmp(now.configuration, record.configuration, sizeof now.configuration) == 0 &&
        memcmp(now.data, record.data, sizeof now.data) == 0)
        return 0;
    record_to_state(&record);
    /* The thread has used its tiles before, so the kernel has memory for them and accepts them by
     * ptrace(2). A restored thread needs load_tiles() instead. */
    return syscall(SYS_ptrace, PTRACE_SETREGSET, thread, NT_X86_XSTATE,
                   &(struct iovec){.iov_base = area, .iov_len = length}) < 0
               ? -errno
               : 0;
}

static int load_tiles(struct tracee *tracee, const struct amx_record *record)
{
    /* Not writable: PR_SET_MDWE denies a process memory that is writable and executable. ptrace(2)
     * writes to it all the same. */
    unsigned long room = tracee_map(tracee, AREA_PAGES, PROT_READ | PROT_EXEC);
    int r;

    if (!room)
        return -ENOMEM;
    memset(area, 0, sizeof area);
    record_to_state(record);
    r = tracee_write(tracee, room + HEADER, area + HEADER, 64);
    if (r == 0)
        r = tracee_write(tracee, room + amx.configuration.offset, area + amx.configuration.offset,
                         amx.configuration.size);
    if (r == 0)
        r = tracee_write(tracee, room + amx.data.offset, area + amx.data.offset, amx.data.size);
    /* The kernel allocates memory for tile data when a thread first loads some by an instruction of
     * its own. Until then it ignores tile data that comes by ptrace(2) or a signal frame. So the
     * restored thread itself executes XRSTOR. */
    if (r == 0)
        r = tracee_load_state(tracee, room, room + AREA_MAXIMUM, components_mask);
    tracee_unmap(tracee, room, AREA_PAGES);
    return r;
}

static long request_permissions(struct tracee *tracee, uint32_t permissions)
{
    long r = 0;

    /* A process can ask for the use of tiles only for itself. So it makes the system calls by
     * itself. */
    if (permissions & AMX_PERMITTED)
        r = tracee_call(tracee, SYS_arch_prctl, REQUEST_PERMISSION, DATA, 0, 0);
    if (r == 0 && permissions & AMX_GUEST_PERMITTED)
        r = tracee_call(tracee, SYS_arch_prctl, REQUEST_GUEST_PERMISSION, DATA, 0, 0);
#ifdef AMX_STAND_IN
    return r == -EOPNOTSUPP || r == -EINVAL ? 0 : r;
#else
    return r;
#endif
}

static int restore_tiles(pid_t thread)
{
    struct amx_record record = {0};
    uint32_t permissions = 0;
    struct tracee tracee;
    struct thread_ids ids;
    int returned;
    long r = thread_ids_read(amx.proc, thread, &ids);

    /* The record of the main thread has the permission of the whole process. */
    for (size_t i = 0; r >= 0 && i < amx.count; i++) {
        if (amx.saved[i].process != ids.process)
            continue;
        permissions |= amx.saved[i].permissions;
        if (amx.saved[i].thread == ids.thread)
            r = read_amx_record(i, &record);
    }
    if (r < 0 || (!permissions && !record.components))
        return (int)r;
    r = tracee_borrow(&tracee, amx.proc, thread);
    if (r < 0)
        return (int)r;
    r = request_permissions(&tracee, permissions);
    if (r == 0 && record.components)
        r = load_tiles(&tracee, &record);
    returned = tracee_return(&tracee);
    return r < 0 ? (int)r : returned;
}

int amx_before_request(long request, pid_t thread)
{
    if (!amx.active)
        return 0;
    amx.seized |= request == PTRACE_SEIZE;
    /* By now CRIU has returned to the thread through a signal frame, which has no tile data. */
    return request == PTRACE_DETACH && !amx.restoring
               ? report_amx_error(return_tiles_to_source(thread), thread, "can't put tiles back")
               : 0;
}

int amx_finish(pid_t thread)
{
    return amx.active && amx.restoring
               ? report_amx_error(restore_tiles(thread), thread, "can't restore the use of tiles")
               : 0;
}

int amx_after_request(long request, pid_t thread, const void *address, void *data)
{
    int r;

    if (!amx.active || amx.restoring || !amx.seized || request != PTRACE_GETREGSET ||
        (uintptr_t)address != NT_X86_XSTATE)
        return 0;
    r = save_tiles(thread);
#ifdef AMX_STAND_IN
    {
        uint64_t *used = (void *)((char *)((struct iovec *)data)->iov_base + HEADER);

        *used &= ~components_mask;
    }
#else
    (void)data;
#endif
    return report_amx_error(r, thread, "can't save the use of tiles");
}
