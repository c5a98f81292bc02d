/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/confinement.h"

#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"

#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/page.h"
#include "host/criu/inside/core/losses.h"
#include "host/criu/inside/core/records.h"
#include "host/criu/inside/core/threads.h"
#include "host/criu/inside/quirks/companion.h"
#include "host/criu/inside/quirks/protection.h"

/* Numbers of prctl(2), arch_prctl(2), keyctl(2), landlock(7) and ptrace(2) that the system's
 * headers may lack. */
enum {
    GET_MEMORY_DENIED = 66, /* PR_GET_MDWE */
    SET_MEMORY_DENIED = 65,
    READ_KEYRING = 11, /* KEYCTL_READ */
    THREAD_KEYRING = -1,
    PROCESS_KEYRING = -2,
    GET_MERGING = 68, /* PR_GET_MEMORY_MERGE */
    SET_MERGING = 67,
    STORE_BYPASS = 0, /* of PR_GET_SPECULATION_CTRL */
    INDIRECT_BRANCH = 1,
    CACHE_FLUSH = 2,
    SPECULATION_CHOSEN = 1, /* PR_SPEC_PRCTL: the program may choose */
    SPECULATION_ON = 2,
    SPECULATION_OFF = 4 | 8 | 16, /* PR_SPEC_DISABLE and its two variants */
    GET_FEATURES = 0x1011,        /* ARCH_GET_CPUID */
    SET_FEATURES = 0x1012,
    CREATE_RULESET = 444,
    RESTRICT_SELF = 446,
    LAYERS_MAXIMUM = 16,   /* nested Landlock domains that a thread can have */
    GET_DISPATCH = 0x4211, /* PTRACE_GET_SYSCALL_USER_DISPATCH_CONFIG */
};

/* Results of read_thread_limits(): one for each enum confinement, then these. */
enum {
    KEYS = CONFINEMENTS,
    THREAD_KEYS,
    CLOCK_VALUE,
    POLICY,
    NODES,
    PRESENT = NODES + CONFINEMENT_NODES / 64, /* of mincore(2) */
    ANSWERS,
};

/* Results of the companion, 8 bytes each. */
enum { RULESET, DOMAINS, UNUSED, RIGHTS, LANDLOCK_ANSWERS };

static struct {
    bool restoring;
    int proc, images, file;
    const struct confinement_record *records; /* when restoring: the file */
    pid_t *seen;                              /* when saving: threads that were read */
    size_t count, capacity;
} confinement = {.proc = -1, .images = -1, .file = -1};

static int report_confinement_error(int r, pid_t thread, const char *what)
{
    if (r < 0 && print_on_level)
        print_on_level(1, "Error (stasis): confinement: %s, thread %d: %s\n", what, (int)thread,
                       strerror(-r));
    return r;
}

/* Reads the limits by system calls of the thread itself. They change nothing about it. */
static long read_thread_limits(struct tracee *tracee, int64_t answers[ANSWERS])
{
    static const struct {
        int answer, number;
        long first, second;
    } questions[] = {
        {CONFINEMENT_MEMORY, SYS_prctl, GET_MEMORY_DENIED, 0},
        {CONFINEMENT_STORE_BYPASS, SYS_prctl, PR_GET_SPECULATION_CTRL, STORE_BYPASS},
        {CONFINEMENT_INDIRECT_BRANCH, SYS_prctl, PR_GET_SPECULATION_CTRL, INDIRECT_BRANCH},
        {CONFINEMENT_CACHE_FLUSH, SYS_prctl, PR_GET_SPECULATION_CTRL, CACHE_FLUSH},
        {CONFINEMENT_BROKEN_MEMORY, SYS_prctl, PR_MCE_KILL_GET, 0},
        {CONFINEMENT_FEATURES, SYS_arch_prctl, GET_FEATURES, 0},
        {CONFINEMENT_MERGING, SYS_prctl, GET_MERGING, 0},
        {CONFINEMENT_HUGE_PAGES, SYS_prctl, PR_GET_THP_DISABLE, 0},
        {THREAD_KEYS, SYS_keyctl, READ_KEYRING, THREAD_KEYRING},
        {KEYS, SYS_keyctl, READ_KEYRING, PROCESS_KEYRING},
    };
    uint64_t locked = thread_locked_memory(confinement.proc, tracee->thread);
    unsigned long room = tracee_map(tracee, PAGE, PROT_READ | PROT_WRITE);
    long r;

    if (!room)
        return -ENOMEM;
    /* No system call returns MCL_FUTURE. But with it, memory that was just mapped is locked and
     * counts in VmLck of the process. */
    answers[CONFINEMENT_LOCKING] = thread_locked_memory(confinement.proc, tracee->thread) > locked;
    /* Unless MCL_ONFAULT is set, too, the new page is present before anything uses it. mincore(2)
     * looks before it writes its result there. */
    (void)tracee_call(tracee, SYS_mincore, (long)room, PAGE,
                      (long)(room + (PRESENT - CLOCK_VALUE) * sizeof *answers), 0);
    for (size_t i = 0; i < sizeof questions / sizeof questions[0]; i++)
        answers[questions[i].answer] =
            tracee_call(tracee, questions[i].number, questions[i].first, questions[i].second, 0, 0);
    answers[CONFINEMENT_CLOCK] = tracee_call(tracee, SYS_prctl, PR_GET_TSC, (long)room, 0, 0);
    answers[CONFINEMENT_MEMORY_POLICY] = tracee_call(tracee, SYS_get_mempolicy, (long)(room + 8),
                                                     (long)(room + 16), CONFINEMENT_NODES, 0);
    r = tracee_read(tracee, room, &answers[CLOCK_VALUE], (ANSWERS - CLOCK_VALUE) * sizeof *answers);
    if (r == 0)
        r = protection_save_keys(tracee, room);
    tracee_unmap(tracee, room, PAGE);
    return r;
}

/* Tries to enter as many Landlock domains as a thread can have. If the thread is in one already,
 * the last attempt fails. A domain can't be left again, so a companion makes the attempts. */
static long probe_landlock(struct tracee *tracee, int64_t answers[LANDLOCK_ANSWERS])
{
    unsigned long code = companion_map(tracee);
    const unsigned long room = code + COMPANION_ROOM;

#define AT(word) (room + (word) * sizeof(uint64_t))
    const struct companion_call calls[] = {
        /* Repeated until it fails, at most LAYERS_MAXIMUM times. */
        {CREATE_RULESET, {AT(RIGHTS), sizeof(uint64_t)}, 0, 1, AT(RULESET)},
        {RESTRICT_SELF, {0}, AT(RULESET), LAYERS_MAXIMUM, AT(DOMAINS)},
        {SYS_close, {0}, AT(RULESET), 1, AT(UNUSED)},
    };
    const uint64_t rights = 1; /* any right does */
    long r = code ? tracee_write(tracee, AT(RIGHTS), &rights, sizeof rights) : -ENOMEM;

    if (r == 0)
        r = companion_run(tracee, confinement.proc, code, calls, sizeof calls / sizeof calls[0]);
    if (r == 0)
        r = tracee_read(tracee, room, answers, LANDLOCK_ANSWERS * sizeof *answers);
#undef AT
    if (code)
        companion_unmap(tracee, code);
    return r;
}

/* Returns 1 if the thread is in a Landlock domain, 0 if not, or a negative errno if that can't be
 * found out. */
static int check_landlock_domain(const int64_t answers[LANDLOCK_ANSWERS])
{
    /* The kernel has no Landlock, or inspect_thread() has skipped the probe. */
    if (answers[RULESET] == -ENOSYS || answers[RULESET] == -EOPNOTSUPP)
        return 0;
    if (answers[RULESET] < 0)
        return (int)answers[RULESET];
    /* The companion has added LAYERS_MAXIMUM domains. That is too many only if it inherited one. */
    return answers[DOMAINS] == -E2BIG ? 1 : (int)answers[DOMAINS];
}

static void set_record_value(struct confinement_record *record, enum confinement which,
                             int64_t value)
{
    record->set |= 1U << which;
    record->values[which] = (uint32_t)value;
}

/* Notes each limit that differs from a new process. A limit that the kernel does not support can't
 * have been set. */
static void fill_record(const int64_t *answers, struct confinement_record *record)
{
    if (answers[CONFINEMENT_MEMORY] > 0)
        set_record_value(record, CONFINEMENT_MEMORY, answers[CONFINEMENT_MEMORY]);
    for (int i = CONFINEMENT_STORE_BYPASS; i <= CONFINEMENT_CACHE_FLUSH; i++) {
        /* By default the processor speculates, and the kernel does not flush the cache. */
        int64_t unusual = i == CONFINEMENT_CACHE_FLUSH ? SPECULATION_ON : SPECULATION_OFF;

        if (answers[i] > 0 && answers[i] & SPECULATION_CHOSEN && answers[i] & unusual)
            set_record_value(record, (enum confinement)i, answers[i] & ~SPECULATION_CHOSEN);
    }
    if (answers[CONFINEMENT_BROKEN_MEMORY] == PR_MCE_KILL_EARLY ||
        answers[CONFINEMENT_BROKEN_MEMORY] == PR_MCE_KILL_LATE)
        set_record_value(record, CONFINEMENT_BROKEN_MEMORY, answers[CONFINEMENT_BROKEN_MEMORY]);
    if (answers[CONFINEMENT_FEATURES] == 0)
        set_record_value(record, CONFINEMENT_FEATURES, 0);
    if (answers[CONFINEMENT_CLOCK] == 0 && (int)answers[CLOCK_VALUE] == PR_TSC_SIGSEGV)
        set_record_value(record, CONFINEMENT_CLOCK, PR_TSC_SIGSEGV);
    if (answers[CONFINEMENT_MERGING] > 0)
        set_record_value(record, CONFINEMENT_MERGING, answers[CONFINEMENT_MERGING]);
    if (answers[CONFINEMENT_MEMORY_POLICY] == 0 && (int)answers[POLICY] != 0) {
        set_record_value(record, CONFINEMENT_MEMORY_POLICY, (int)answers[POLICY]);
        memcpy(record->nodes, &answers[NODES], sizeof record->nodes);
    }
    if (answers[CONFINEMENT_HUGE_PAGES] > 1) /* CRIU saves only the lowest bit */
        set_record_value(record, CONFINEMENT_HUGE_PAGES, answers[CONFINEMENT_HUGE_PAGES] & ~1);
    if (answers[CONFINEMENT_LOCKING] > 0)
        set_record_value(record, CONFINEMENT_LOCKING,
                         MCL_FUTURE | (answers[PRESENT] ? 0 : MCL_ONFAULT));
}

static int borrow_for_reading(struct tracee *tracee, pid_t thread, uint32_t process)
{
    static uint32_t last_process;
    static unsigned long entry;
    /* CRIU reads the threads of a process one after the other. All of them can use the syscall
     * instruction that was found for the first. */
    int r = process == last_process ? tracee_borrow_another(tracee, entry, thread)
                                    : tracee_borrow(tracee, confinement.proc, thread);

    if (r == 0) {
        last_process = process;
        entry = tracee->entry;
    }
    return r;
}

static int inspect_thread(pid_t thread, uint32_t process, const char *rights,
                          struct confinement_record *record)
{
    int64_t answers[ANSWERS] = {0}, domains[LANDLOCK_ANSWERS] = {-ENOSYS};
    struct tracee tracee;
    int r = borrow_for_reading(&tracee, thread, process), returned;

    if (r == -ENOTSUP) /* a 32-bit program; its limits are not saved */
        return 0;
    if (r < 0)
        return report_confinement_error(r, thread, "can't be read");
    r = (int)read_thread_limits(&tracee, answers);
    /* A thread can only enter a Landlock domain if it has no_new_privs or CAP_SYS_ADMIN. Only
     * threads with no_new_privs get a companion. */
    if (r == 0 && strstr(rights, "\nNoNewPrivs:\t1"))
        r = (int)probe_landlock(&tracee, domains);
    /* The process may not create a thread. HAProxy sets such a limit for itself. */
    if (r == -EAGAIN)
        r = losses_add(LOSS_LANDLOCK);
    returned = tracee_return(&tracee);
    if (r < 0 || returned < 0)
        return report_confinement_error(r < 0 ? r : returned, thread, "can't be read");
    if (answers[KEYS] > 0 || answers[THREAD_KEYS] > 0) /* the size of the list of keys */
        return report_confinement_error(-EOPNOTSUPP, thread,
                                        "has a keyring of its process or thread");
    r = check_landlock_domain(domains);
    if (r != 0)
        return report_confinement_error(r < 0 ? r : -EOPNOTSUPP, thread,
                                        r < 0 ? "can't be read" : "in a Landlock domain");
    fill_record(answers, record);
    return 0;
}

static int save_confinement(pid_t thread)
{
    static struct confinement_record usual; /* the limits of the first thread of the process */
    static char usual_rights[THREAD_RIGHTS_SIZE];
    struct confinement_record record = {0};
    char rights[THREAD_RIGHTS_SIZE] = "";
    struct thread_ids ids;
    int r = thread_ids_read(confinement.proc, thread, &ids);
    bool first = r == 0 && ids.process != usual.process;

    if (r == 0)
        r = thread_rights_read(confinement.proc, thread, rights);
    if (r < 0)
        return report_confinement_error(r, thread, "can't be read");
    /* Threads inherit the limits from the thread that creates them. So only the first thread of a
     * process is read, and those whose capabilities, filters and flags differ from the first in
     * /proc. */
    if (!first && strcmp(rights, usual_rights) == 0)
        record = usual;
    else
        r = inspect_thread(thread, ids.process, rights, &record);
    record.process = ids.process;
    record.thread = ids.thread;
    if (first) {
        usual = record;
        memcpy(usual_rights, rights, sizeof usual_rights);
    }
    if (r < 0 || !record.set)
        return r;
    r = records_append(confinement.images, CONFINEMENT_FILE, &confinement.file, &record,
                       sizeof record);
    return report_confinement_error(r, thread, "can't be saved");
}

/* CRIU may read the registers of a thread more than once. */
static bool is_first_visit(pid_t thread)
{
    for (size_t i = confinement.count; i-- > 0;) {
        if (confinement.seen[i] == thread)
            return false;
    }
    if (confinement.count == confinement.capacity) {
        confinement.capacity = confinement.capacity ? 2 * confinement.capacity : 64;
        confinement.seen =
            realloc(confinement.seen, confinement.capacity * sizeof *confinement.seen);
        if (!confinement.seen)
            _exit(INSIDE_FAILED);
    }
    confinement.seen[confinement.count++] = thread;
    return true;
}

void confinement_begin(int images)
{
    confinement.restoring = !getenv(INSIDE_SAVES_VARIABLE);
    if (confinement.restoring) {
        struct records records =
            records_open(images, CONFINEMENT_FILE, sizeof(struct confinement_record));

        if (records.count == 0)
            return;
        confinement.records = records.data;
        confinement.count = records.count;
    }
    confinement.proc = fd_move_up(open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (confinement.proc < 0)
        _exit(INSIDE_FAILED);
    if (!confinement.restoring)
        confinement.images = fd_move_up(dup(images));
}

static int check_dispatch(pid_t thread)
{
    /* struct ptrace_sud_config, which begins with the mode; 0: off. */
    uint64_t configuration[4] = {0};

    /* With PR_SET_SYSCALL_USER_DISPATCH the kernel turns system calls of the thread into signals.
     * That could happen to those that CRIU makes in it. */
    if (syscall(SYS_ptrace, GET_DISPATCH, thread, sizeof configuration, configuration) < 0 ||
        configuration[0] == 0)
        return 0;
    return report_confinement_error(-EOPNOTSUPP, thread, "handles its own system calls");
}

int confinement_after_request(long request, pid_t thread, const void *address)
{
    static bool seized; /* CRIU has begun with the processes; before, it only probes the kernel */
    int r;

    seized |= request == PTRACE_SEIZE;
    if (confinement.restoring || !seized)
        return 0;
    /* CRIU reads these registers before it makes system calls in the thread. It takes an error here
     * as the end of its dump; when it stops threads, it tries again until its time is up. */
    if (request != PTRACE_GETREGSET || (uintptr_t)address != NT_X86_XSTATE ||
        !is_first_visit(thread))
        return 0;
    r = check_dispatch(thread);
    return r < 0 ? r : save_confinement(thread);
}

static int set_speculation(struct tracee *tracee, long which, long value)
{
    long r = tracee_call(tracee, SYS_prctl, PR_SET_SPECULATION_CTRL, which, value, 0), now;

    if (r == 0 || which == CACHE_FLUSH)
        return (int)r;
    now = tracee_call(tracee, SYS_prctl, PR_GET_SPECULATION_CTRL, which, 0, 0);
    /* Where the processor is not affected, or speculation is off for all programs, a program can't
     * choose. That is no error. */
    return now == 0 || (now > 0 && now & SPECULATION_OFF) ? 0 : (int)r;
}

/* Where this machine lacks the NUMA nodes, memory may come from any node. */
static int set_memory_policy(struct tracee *tracee, const struct confinement_record *record)
{
    unsigned long room = tracee_map(tracee, PAGE, PROT_READ | PROT_WRITE);
    long r = room ? tracee_write(tracee, room, record->nodes, sizeof record->nodes) : -ENOMEM;

    if (r == 0)
        r = tracee_call(tracee, SYS_set_mempolicy, record->values[CONFINEMENT_MEMORY_POLICY],
                        (long)room, CONFINEMENT_NODES, 0);
    if (room)
        tracee_unmap(tracee, room, PAGE);
    return r == -EINVAL ? 0 : (int)r;
}

static int restore_limit(struct tracee *tracee, enum confinement which,
                         const struct confinement_record *record)
{
    long value = record->values[which], r;

    switch (which) {
    case CONFINEMENT_MEMORY:
        return (int)tracee_call(tracee, SYS_prctl, SET_MEMORY_DENIED, value, 0, 0);
    case CONFINEMENT_STORE_BYPASS:
        return set_speculation(tracee, STORE_BYPASS, value);
    case CONFINEMENT_INDIRECT_BRANCH:
        return set_speculation(tracee, INDIRECT_BRANCH, value);
    case CONFINEMENT_CACHE_FLUSH:
        return set_speculation(tracee, CACHE_FLUSH, value);
    case CONFINEMENT_BROKEN_MEMORY:
        return (int)tracee_call(tracee, SYS_prctl, PR_MCE_KILL, PR_MCE_KILL_SET, value, 0);
    case CONFINEMENT_FEATURES:
        return (int)tracee_call(tracee, SYS_arch_prctl, SET_FEATURES, value, 0, 0);
    case CONFINEMENT_CLOCK:
        return (int)tracee_call(tracee, SYS_prctl, PR_SET_TSC, value, 0, 0);
    case CONFINEMENT_MERGING:
        r = tracee_call(tracee, SYS_prctl, SET_MERGING, value, 0, 0);
        /* Without it the process only needs more memory. */
        return r == -EPERM || r == -EINVAL ? 0 : (int)r;
    case CONFINEMENT_MEMORY_POLICY:
        return set_memory_policy(tracee, record);
    case CONFINEMENT_LOCKING:
        return (int)tracee_call(tracee, SYS_mlockall, value, 0, 0, 0);
    case CONFINEMENT_HUGE_PAGES:
        return (int)tracee_call(tracee, SYS_prctl, PR_SET_THP_DISABLE, 1, value, 0);
    default:
        return -EBADMSG;
    }
}

static int restore_confinement(pid_t thread, const struct confinement_record *record)
{
    struct tracee tracee;
    int r = tracee_borrow(&tracee, confinement.proc, thread), returned;

    if (r < 0)
        return r;
    for (unsigned i = 0; r == 0 && i < CONFINEMENTS; i++) {
        if (record->set & 1U << i)
            r = restore_limit(&tracee, (enum confinement)i, record);
    }
    returned = tracee_return(&tracee);
    return r < 0 ? r : returned;
}

int confinement_finish(pid_t thread)
{
    struct thread_ids ids;
    int r;

    if (!confinement.restoring || confinement.count == 0)
        return 0;
    r = thread_ids_read(confinement.proc, thread, &ids);
    for (size_t i = 0; r == 0 && i < confinement.count; i++) {
        if (confinement.records[i].process == ids.process &&
            confinement.records[i].thread == ids.thread)
            r = restore_confinement(thread, &confinement.records[i]);
    }
    return report_confinement_error(r, thread, "can't be restored");
}
