/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/protection.h"

#include <cpuid.h>
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/basic/page.h"
#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/records.h"
#include "host/criu/inside/core/threads.h"
#include "host/criu/inside/core/tracee.h"
#include "host/criu/inside/memory/uprobes.h"

#define KEY_FIELD "ProtectionKey:"
#define FLAGS_FIELD "VmFlags:"

enum {
    CALL_MSEAL = 462,
    KEY_COUNT = 16,     /* key 0 is that of all other memory */
    PKRU_COMPONENT = 9, /* of the XSAVE area */
};

static struct {
    bool saving;
    int proc, images, file;
    struct records records; /* when restoring */
    uint32_t code_keys; /* when saving: mask of the keys of execute-only mappings of this process */
} protection = {.proc = -1, .images = -1, .file = -1};

/*
 * For its first execute-only mapping, a process gets the lowest free key, for good. CRIU creates
 * the mappings before the program has its keys back, so that would be one of the program's. But
 * children inherit the kernel's choice. So CRIU itself creates such a mapping, while all keys below
 * a suitable one are taken: the former key, or else the highest that no process uses.
 */
static void choose_code_key(void)
{
    const struct protection_record *records = protection.records.data;
    uint32_t former = 0, unused = (1U << KEY_COUNT) - 2;
    int key;

    for (size_t i = 0; i < protection.records.count; i++) {
        uint32_t bit = 1U << records[i].value % KEY_COUNT;

        if (records[i].kind == PROTECTION_CODE)
            former |= bit;
        else if (records[i].kind != PROTECTION_SEALED)
            unused &= records[i].kind == PROTECTION_KEYS ? ~records[i].value : ~bit;
    }
    if (!former || !unused)
        return;
    key = 31 - __builtin_clz(former & unused ? former & unused : unused);
    for (int i = 1; i < key; i++)
        (void)pkey_alloc(0, 0);
    (void)munmap(mmap(NULL, PAGE, PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), PAGE);
    for (int i = 1; i < key; i++)
        (void)pkey_free(i);
}

void protection_begin(int images)
{
    protection.saving = getenv(INSIDE_SAVES_VARIABLE) != NULL;
    if (protection.saving)
        protection.images = fd_move_up(dup(images));
    else
        protection.records =
            records_open(images, PROTECTION_FILE, sizeof(struct protection_record));
    if (!protection.saving && protection.records.count == 0)
        return;
    protection.proc = fd_move_up(open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (protection.proc < 0)
        _exit(INSIDE_FAILED);
    choose_code_key();
}

/* CRIU makes private memory readable with mprotect(2), and protects it again afterwards. A seal
 * forbids that, and execute-only memory would lose the program's key, also in the source. */
static int refuse_protection(pid_t pid, const char *what)
{
    if (print_on_level)
        print_on_level(1, "Error (stasis): process %d has unreadable memory with %s\n", (int)pid,
                       what);
    return -EOPNOTSUPP;
}

static int save_protection(pid_t thread, enum protection_kind kind, struct protection_record record)
{
    struct thread_ids ids;
    int r = thread_ids_read(protection.proc, thread, &ids);

    if (r < 0)
        return r;
    record.process = ids.process;
    record.kind = kind;
    return records_append(protection.images, PROTECTION_FILE, &protection.file, &record,
                          sizeof record);
}

/* Parses "7f10c2a00000-7f10c2c00000 rw-p ...". Other lines leave `mapping` as it is. */
static void parse_mapping_heading(const char *line, struct protection_record *mapping)
{
    char *rest;
    uint64_t start = strtoull(line, &rest, 16), end;

    if (*rest != '-')
        return;
    end = strtoull(rest + 1, &rest, 16);
    *mapping = (struct protection_record){.start = start};
    if (strlen(rest) < strlen(" rwx"))
        return;
    mapping->length = end - start;
    mapping->access = (rest[1] == 'r' ? PROT_READ : 0) | (rest[2] == 'w' ? PROT_WRITE : 0) |
                      (rest[3] == 'x' ? PROT_EXEC : 0);
}

static int save_protected_mappings(pid_t pid, char *text, size_t length)
{
    struct protection_record mapping = {0};
    int r = 0;

    protection.code_keys = 0;
    for (char *line = text, *end;
         r == 0 && (end = memchr(line, '\n', length - (size_t)(line - text))); line = end + 1) {
        *end = 0;
        parse_mapping_heading(line, &mapping);
        if (strncmp(line, KEY_FIELD, strlen(KEY_FIELD)) == 0)
            mapping.value = (uint32_t)strtoul(line + strlen(KEY_FIELD), NULL, 10);
        if (mapping.length == 0 || strncmp(line, FLAGS_FIELD, strlen(FLAGS_FIELD)) != 0)
            continue;
        if (strstr(line, " sl") && !strstr(line, " ms") && !(mapping.access & PROT_READ))
            return refuse_protection(pid, "a seal");
        if (mapping.access == PROT_EXEC)
            protection.code_keys |= 1U << mapping.value % KEY_COUNT;
        if (mapping.value != 0)
            r = save_protection(
                pid, mapping.access == PROT_EXEC ? PROTECTION_CODE : PROTECTION_KEYED, mapping);
        if (r == 0 && strstr(line, " sl"))
            r = save_protection(pid, PROTECTION_SEALED, mapping);
    }
    return r;
}

/* Returns the id of the process of a directory in /proc, or 0. */
static pid_t read_directory_pid(int directory)
{
    int fd = raw_open(directory, "stat", O_RDONLY | O_CLOEXEC, 0);
    char text[16] = "";
    ssize_t n = fd < 0 ? -1 : read(fd, text, sizeof text - 1);

    if (fd >= 0)
        (void)close(fd);
    return n > 0 ? (pid_t)strtol(text, NULL, 10) : 0;
}

int protection_save_mappings(int directory, int smaps)
{
    size_t length = 0;
    char *text;
    pid_t pid;
    int copy, r;

    if (!protection.saving || smaps < 0)
        return smaps;
    pid = read_directory_pid(directory);
    if (pid == getpid())
        return smaps;
    text = fd_read_all(smaps, &length);
    (void)close(smaps);
    if (text)
        length = uprobes_remove_mappings(text, length);
    /* CRIU's copy is made first, because the parser overwrites the line ends. */
    copy = text ? fd_of_text("smaps", text, length) : -1;
    r = copy < 0 ? 0 : save_protected_mappings(pid, text, length);
    if (r < 0) {
        (void)close(copy);
        errno = -r;
        copy = -1;
    }
    free(text);
    return copy;
}

static bool processor_has_keys(void)
{
    unsigned a, b, c, d;

    return __get_cpuid_count(7, 0, &a, &b, &c, &d) && c & bit_OSPKE;
}

/* No call lists the keys, but only an allocated one can be given to a page. */
int protection_save_keys(struct tracee *tracee, unsigned long page)
{
    struct protection_record record = {0};

    if (!processor_has_keys())
        return 0;
    for (int key = 1; key < KEY_COUNT; key++) {
        if (tracee_call(tracee, SYS_pkey_mprotect, (long)page, PAGE, PROT_READ | PROT_WRITE, key) ==
            0)
            record.value |= 1U << key;
    }
    if (record.value & protection.code_keys)
        return refuse_protection(tracee->thread, "a protection key");
    return record.value ? save_protection(tracee->thread, PROTECTION_KEYS, record) : 0;
}

/* Reads the register PKRU, which has two bits for the rights of a thread to each key. */
static int read_key_rights(pid_t thread, uint32_t *ret_rights)
{
    static char area[PAGE];
    struct iovec state = {area, sizeof area};
    unsigned size, offset, c, d;

    if (!processor_has_keys() || !__get_cpuid_count(0xd, PKRU_COMPONENT, &size, &offset, &c, &d) ||
        offset + sizeof *ret_rights > sizeof area)
        return -EOPNOTSUPP;
    if (syscall(SYS_ptrace, PTRACE_GETREGSET, thread, NT_X86_XSTATE, &state) < 0)
        return -errno;
    memcpy(ret_rights, area + offset, sizeof *ret_rights);
    return 0;
}

/* The kernel returns the lowest free key, so this allocates all up to the highest one in `keys`.
 * Each call also sets the rights of the thread, which have to stay as CRIU has restored them. */
static int allocate_keys(struct tracee *tracee, uint32_t keys, uint32_t *allocated)
{
    uint32_t rights = 0;
    int r = keys ? read_key_rights(tracee->thread, &rights) : 0;

    for (int key = 1; r == 0 && key < KEY_COUNT && keys >> key; key++) {
        long got = tracee_call(tracee, SYS_pkey_alloc, 0, rights >> 2 * key & 3, 0, 0);

        if (got < key || got >= KEY_COUNT)
            return got < 0 ? (int)got : -EBUSY;
        if (got == key) {
            *allocated |= 1U << key;
            continue;
        }
        /* The kernel has taken this key for memory that may only be executed. */
        r = (int)tracee_call(tracee, SYS_pkey_free, got, 0, 0, 0);
    }
    return r == 0 && keys & ~*allocated ? -EBUSY : r;
}

static int restore_protection(struct tracee *tracee, uint32_t process)
{
    const struct protection_record *first = protection.records.data;
    const struct protection_record *end = first + protection.records.count;
    uint32_t owned = 0, used = 0, allocated = 0;
    long r;

    /* A mapping keeps its key when the program frees that. */
    for (const struct protection_record *record = first; record < end; record++) {
        if (record->process == process && record->kind == PROTECTION_KEYS)
            owned |= record->value;
        if (record->process == process && record->kind == PROTECTION_KEYED)
            used |= 1U << record->value % KEY_COUNT;
    }
    r = allocate_keys(tracee, owned | used, &allocated);
    for (const struct protection_record *record = first; r == 0 && record < end; record++) {
        long start = (long)record->start, length = (long)record->length;

        if (record->process == process && record->kind == PROTECTION_KEYED)
            r = tracee_call(tracee, SYS_pkey_mprotect, start, length, record->access,
                            record->value);
        if (record->process == process && record->kind == PROTECTION_SEALED)
            r = tracee_call(tracee, CALL_MSEAL, start, length, 0, 0);
    }
    for (int key = 1; r == 0 && key < KEY_COUNT; key++) {
        /* These keys were only needed to reach higher ones, or for mappings with a freed key. */
        if (allocated & ~owned & 1U << key)
            r = tracee_call(tracee, SYS_pkey_free, key, 0, 0, 0);
    }
    return (int)r;
}

int protection_finish(pid_t thread)
{
    struct thread_ids ids;
    struct tracee tracee;
    int r, returned = 0;

    if (protection.records.count == 0)
        return 0;
    r = thread_ids_read(protection.proc, thread, &ids);
    if (r < 0 || !ids.main)
        return r;
    r = tracee_borrow(&tracee, protection.proc, thread);
    if (r == -ENOTSUP) /* a 32-bit program */
        return 0;
    if (r == 0) {
        r = restore_protection(&tracee, ids.process);
        returned = tracee_return(&tracee);
    }
    if (r < 0 && print_on_level)
        print_on_level(1,
                       "Error (stasis): memory keys or seals can't be restored, process %d: %s\n",
                       (int)thread, strerror(-r));
    return r < 0 ? r : returned;
}
