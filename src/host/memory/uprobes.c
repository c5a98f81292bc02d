/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/uprobes.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/page.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"
#include "base/proc/process.h"

enum {
    BREAKPOINT = 0xcc, /* int3 of x86 */
    CALL = 0xe8,       /* followed by the distance from its end, in four bytes */
    CALL_SIZE = 5,
    STACK_MAXIMUM = 16 << 20, /* bytes that are searched, because a stack may be part of a heap */
};

struct probed_process {
    int directory, memory;
    const struct mapping_table *mappings;
    /* Appears when the first probe fires. Threads run the probed instructions there, and return to
     * its first byte from a function whose return is probed. */
    const struct mapping *slots;
    uint64_t *instructions; /* where the threads are that don't run */
    size_t instruction_count;
    char *smaps; /* read only if needed, because the kernel walks all page tables for it */
    struct uprobes_report report;
};

struct code_page {
    const struct mapping *mapping;
    uint64_t address, offset; /* in the process, and in the file */
    int file;
    unsigned char now[PAGE], original[PAGE];
};

/* Who has made the changes in a page. */
enum { BY_KERNEL = 1 << 0, BY_PROGRAM = 1 << 1, BY_EITHER = 1 << 2 };

static void probed_process_done(struct probed_process *process)
{
    close_fd(&process->memory);
    free(process->instructions);
    free(process->smaps);
    uprobes_report_done(&process->report);
}

/* Takes `text`, and keeps the first one. */
static void keep_first_text(char **kept, char *text)
{
    if (*kept)
        free(text);
    else
        *kept = text;
}

static const struct mapping *mapping_at(const struct probed_process *process, uint64_t address)
{
    for (size_t i = 0; i < process->mappings->count; i++) {
        const struct mapping *mapping = &process->mappings->mappings[i];

        if (mapping->start <= address && address < mapping->end)
            return mapping;
    }
    return NULL;
}

static bool is_of_probes(const struct mapping *mapping)
{
    return mapping && text_starts_with(mapping->name, "[uprobes");
}

/* Only the kernel knows where such a function really returns to. */
static bool has_probed_return(const struct probed_process *process, uint64_t stack)
{
    const struct mapping *mapping = process->slots ? mapping_at(process, stack) : NULL;
    uint64_t values[PAGE / sizeof(uint64_t)], at = stack - stack % sizeof *values;

    while (mapping && at < mapping->end && at < stack + STACK_MAXIMUM) {
        const size_t size = PAGE - at % PAGE;

        if (file_read_at(process->memory, values, size, at) < 0)
            return false; /* the thread has ended */
        for (size_t i = 0; i < size / sizeof *values; i++) {
            if (values[i] == process->slots->start)
                return true;
        }
        at += size;
    }
    return false;
}

static void examine_thread(struct probed_process *process, pid_t thread)
{
    CLEANUP(free_ptr) char *path = text_format("task/%d/syscall", (int)thread), *text = NULL;
    uint64_t stack = 0, instruction = 0;
    char *cursor, *field;

    /* "NUMBER ... 0xSTACK 0xINSTRUCTION", or "running" (proc_pid_syscall(5)) */
    if (file_read(process->directory, path, PAGE, &text, NULL) < 0)
        return;
    for (cursor = text; (field = parse_field(&cursor));) {
        stack = instruction;
        instruction = strtoull(field, NULL, 16);
    }
    process->instructions[process->instruction_count++] = instruction;
    if (is_of_probes(mapping_at(process, instruction)))
        keep_first_text(&process->report.obstacle,
                        text_format("its thread %d is in the middle of a probe", (int)thread));
    else if (has_probed_return(process, stack))
        keep_first_text(
            &process->report.obstacle,
            text_format("its thread %d is in a function whose return is probed", (int)thread));
}

/* Threads matter only in a process in which a probe has fired. */
static int examine_threads(struct probed_process *process, struct error *error)
{
    CLEANUP(free_ptr) pid_t *threads = NULL;
    bool has_fired = false;
    size_t count = 0;
    int r;

    for (size_t i = 0; i < process->mappings->count; i++) {
        const struct mapping *mapping = &process->mappings->mappings[i];

        has_fired |= is_of_probes(mapping);
        if (text_equal(mapping->name, "[uprobes]"))
            process->slots = mapping;
    }
    r = has_fired ? process_threads(process->directory, &threads, &count, error) : 0;
    if (r < 0)
        return r;
    process->instructions = allocate((count + 1) * sizeof *process->instructions);
    for (size_t i = 0; i < count; i++)
        examine_thread(process, threads[i]);
    return 0;
}

/*
 * Since Linux 6.18, a probe on a long instruction that does nothing ends in a call into the mapping
 * [uprobes-trampoline]. The instruction has 5 bytes, or 10 in later versions. Parts of the call are
 * there also while the kernel makes that change, and after it has removed the probe. Returns the
 * size of such an instruction at `at`, or 0.
 */
static size_t probe_call_size(const struct probed_process *process, const struct code_page *page,
                              size_t at)
{
    static const struct {
        const char *opcode;
        size_t size;
    } nops[] = {{"\x0f\x1f\x44", 5}, {"\x66\x2e\x0f\x1f\x84", 10}};

    for (size_t i = 0; i < sizeof nops / sizeof nops[0]; i++) {
        const size_t end = at + nops[i].size;
        int32_t distance;

        if (end > PAGE || memcmp(page->original + at, nops[i].opcode, strlen(nops[i].opcode)) != 0)
            continue;
        memcpy(&distance, page->now + end - sizeof distance, sizeof distance);
        if ((page->now[end - CALL_SIZE] == CALL || page->now[end - CALL_SIZE] == BREAKPOINT) &&
            is_of_probes(mapping_at(process, page->address + end + (uint64_t)distance)))
            return nops[i].size;
    }
    return 0;
}

/* With the bytes of the file, a thread would continue in the middle of an instruction. */
static void check_threads_in_call(struct probed_process *process, uint64_t start, size_t size)
{
    for (size_t i = 0; i < process->instruction_count; i++) {
        if (start < process->instructions[i] && process->instructions[i] < start + size)
            keep_first_text(&process->report.obstacle,
                            text_copy("one of its threads is in the middle of a probe"));
    }
}

/* The kernel puts a probe that is set for all processes into each new mapping of the file. */
static bool is_probed_everywhere(const struct code_page *page, size_t at)
{
    char *fresh = mmap(NULL, PAGE, PROT_READ, MAP_PRIVATE, page->file, (off_t)page->offset);
    unsigned char byte = 0;

    if (fresh == MAP_FAILED)
        return false;
    /* A plain read would raise SIGBUS if the file has become shorter. */
    (void)process_vm_readv(getpid(), &(struct iovec){&byte, 1}, 1, &(struct iovec){fresh + at, 1},
                           1, 0);
    (void)munmap(fresh, PAGE);
    return byte == BREAKPOINT;
}

/* A private mapping keeps the flag "ac" (accounted) once it has been writable. */
static bool was_writable(struct probed_process *process, const struct mapping *mapping)
{
    CLEANUP(free_ptr) char *heading = text_format("%08" PRIx64 "-", mapping->start);
    const char *line;

    if (!process->smaps &&
        file_read(process->directory, "smaps", PROC_TEXT_MAX, &process->smaps, NULL) < 0)
        return true;
    line = process->smaps;
    while (line && !text_starts_with(line, heading))
        line = (line = strchr(line, '\n')) ? line + 1 : NULL;
    line = line ? strstr(line, "\nVmFlags:") : NULL;
    return !line || memmem(line, strcspn(line + 1, "\n") + 1, " ac", strlen(" ac"));
}

/* A breakpoint among other changed bytes is a part of what the program has written. */
static unsigned find_authors(struct probed_process *process, const struct code_page *page)
{
    unsigned authors = 0, run = 0; /* of adjacent changed bytes */

    for (size_t at = 0; at < PAGE;) {
        const size_t call = probe_call_size(process, page, at);

        if (call == 0 && page->now[at] != page->original[at]) {
            if (page->now[at] != BREAKPOINT)
                authors |= run = BY_PROGRAM;
            else if (is_probed_everywhere(page, at))
                authors |= BY_KERNEL;
            else if (run == 0)
                run = BY_EITHER;
            at++;
            continue;
        }
        authors |= run | (call > 0 ? BY_KERNEL : 0);
        run = 0;
        check_threads_in_call(process, page->address + at, call);
        at += call > 0 ? call : 1;
    }
    authors |= run;
    return (authors & ~BY_KERNEL) == BY_EITHER && !was_writable(process, page->mapping) ? BY_KERNEL
                                                                                        : authors;
}

/* Whether CRIU has to save a page of which the process has its own copy. */
static bool is_changed_by_program(struct probed_process *process, struct code_page *page)
{
    struct uprobes_report *report = &process->report;
    const char *name = page->mapping->name;
    unsigned authors;

    memset(page->original, 0, PAGE); /* the file may end within the page */
    if (page->file < 0 || pread(page->file, page->original, PAGE, (off_t)page->offset) < 0 ||
        file_read_at(process->memory, page->now, PAGE, page->address) < 0) {
        if (process->slots)
            keep_first_text(&report->obstacle,
                            text_format("it is probed, and its code of %s can't be read", name));
        return true;
    }
    authors = memcmp(page->now, page->original, PAGE) == 0 ? 0 : find_authors(process, page);
    if (authors == 0 || authors == BY_KERNEL)
        return false;
    if (authors & BY_KERNEL || (authors & BY_EITHER && process->slots))
        keep_first_text(&report->obstacle,
                        text_format("it is probed in code of %s that has been writable", name));
    else if (authors & BY_EITHER)
        keep_first_text(&report->doubt,
                        text_format("it has a breakpoint in code of %s that has been writable. A "
                                    "copy keeps that, and ends there if a monitor has set it",
                                    name));
    return true;
}

static int open_mapped_file(int directory, const struct mapping *mapping)
{
    const struct mapping_link link = mapping_link_of(mapping);
    struct stat status;

    if (fstatat(directory, link.path, &status, 0) < 0 || !S_ISREG(status.st_mode))
        return -1;
    return openat(directory, link.path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
}

static int add_file_code(struct page_runs *code, uint64_t start, uint64_t end, struct error *error)
{
    if (start == end)
        return 0;
    if (ARRAY_GROW(code->runs, code->count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of code");
    code->runs[code->count++] = (struct page_run){start, end};
    return 0;
}

/* Pages that are still those of the file are listed too: a monitor may set a probe while the
 * process is frozen. */
static int examine_code(struct probed_process *process, int pagemap, const struct mapping *mapping,
                        struct error *error)
{
    CLEANUP(page_runs_done) struct page_runs copies = PAGE_RUNS_INIT;
    int r = pagemap_read_runs(pagemap, mapping->start, mapping->end, 0, &copies, error);
    CLEANUP(close_fd)
    int file = copies.count > 0 ? open_mapped_file(process->directory, mapping) : -1;
    struct code_page page = {.mapping = mapping, .file = file};
    uint64_t start = mapping->start;

    for (size_t i = 0; i < copies.count; i++) {
        for (page.address = copies.runs[i].start; r == 0 && page.address < copies.runs[i].end;
             page.address += PAGE) {
            page.offset = mapping->offset + (page.address - mapping->start);
            if (!is_changed_by_program(process, &page))
                continue;
            r = add_file_code(&process->report.file_code, start, page.address, error);
            start = page.address + PAGE;
        }
    }
    return r < 0 ? r : add_file_code(&process->report.file_code, start, mapping->end, error);
}

/* The kernel sets no probes in writable mappings. */
static bool can_have_probes(const struct mapping *mapping)
{
    return mapping->executable && !mapping->writable && !mapping->shared &&
           (mapping->kind == MAPPING_FILE || mapping->kind == MAPPING_DELETED_FILE ||
            mapping->kind == MAPPING_MEMFD);
}

int uprobes_examine(pid_t pid, int directory, const struct mapping_table *mappings,
                    struct uprobes_report *ret_report, struct error *error)
{
    CLEANUP(probed_process_done)
    struct probed_process process = {.directory = directory,
                                     .memory = openat(directory, "mem", O_RDONLY | O_CLOEXEC),
                                     .mappings = mappings};
    CLEANUP(close_fd) int pagemap = -1;
    int r;

    if (process.memory < 0)
        return error_set(error, "process-unreadable", errno, "Can't read the memory of process %d",
                         (int)pid);
    r = pagemap_open(pid, &pagemap, error);
    if (r == 0)
        r = examine_threads(&process, error);
    for (size_t i = 0; r == 0 && i < mappings->count; i++) {
        if (can_have_probes(&mappings->mappings[i]))
            r = examine_code(&process, pagemap, &mappings->mappings[i], error);
    }
    if (r < 0)
        return r;
    *ret_report = process.report;
    process.report = (struct uprobes_report){0};
    return 0;
}

void uprobes_report_done(struct uprobes_report *report)
{
    page_runs_done(&report->file_code);
    free(report->obstacle);
    free(report->doubt);
    *report = (struct uprobes_report){0};
}
