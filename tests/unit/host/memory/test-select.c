/* SPDX-License-Identifier: Apache-2.0 */
/* Tests which pages of a process have contents, and which are saved beside CRIU's images. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/proc/pagemap.h"
#include "base/protocol/bulk-memory.h"
#include "host/memory/select.h"

#define PAGE ((size_t)4096)
#define MIB ((size_t)1 << 20)
#define HUGE_PAGE (2 * MIB)

/* Maps memory that the kernel doesn't merge with its neighbours, with small pages, so that each
 * page counts. */
static char *map_memory(size_t size)
{
    char *memory = mmap(NULL, size + 2 * PAGE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    assert_true(memory != MAP_FAILED);
    memory += PAGE;
    assert_int_equal(mprotect(memory, size, PROT_READ | PROT_WRITE), 0);
    assert_int_equal(madvise(memory, size, MADV_NOHUGEPAGE), 0);
    return memory;
}

static void write_pages(char *memory, size_t first, size_t end)
{
    for (size_t i = first; i < end; i++)
        memory[i * PAGE] = 1;
}

/* While the kernel moves a page to another address, the page counts as swapped in one process, and
 * as exclusive in another. So the tests look again, up to so many times, until they see what they
 * expect. */
enum { LOOKS = 1000 };

static bool has_runs(const char *memory, size_t size, unsigned flags, size_t count,
                     const size_t (*pages)[2])
{
    CLEANUP(close_fd) int pagemap = open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC);
    CLEANUP(page_runs_done) struct page_runs runs = PAGE_RUNS_INIT;
    uint64_t start = (uintptr_t)memory;

    assert_int_equal(pagemap_read_runs(pagemap, start, start + size, flags, &runs, NULL), 0);
    for (size_t i = 0; runs.count == count && i < count; i++) {
        if ((runs.runs[i].start - start) / PAGE != pages[i][0] ||
            (runs.runs[i].end - start) / PAGE != pages[i][1])
            return false;
    }
    return runs.count == count;
}

static void expect_runs(const char *memory, size_t size, bool exclusive, size_t count,
                        const size_t (*pages)[2])
{
    const unsigned flags = exclusive ? PAGEMAP_READ_EXCLUSIVE : 0;
    int looks = 1;

    for (; !(has_runs(memory, size, flags, count, pages) &&
             has_runs(memory, size, flags | PAGEMAP_READ_ANONYMOUS, count, pages)) &&
           looks < LOOKS;
         looks++)
        (void)usleep(1000);
    assert_true(looks < LOOKS);
}

/* Looks for a number of bytes in the same way. */
static void expect_bytes(uint64_t count(const struct memory_process *processes, uint64_t start),
                         const struct memory_process *processes, uint64_t start, uint64_t expected)
{
    uint64_t bytes = count(processes, start);

    for (int looks = 1; bytes != expected && looks < LOOKS; looks++) {
        (void)usleep(1000);
        bytes = count(processes, start);
    }
    assert_int_equal(bytes, expected);
}

static void runs_are_pages_that_were_written(void **state)
{
    const size_t expected[][2] = {{3, 4}, {10, 20}, {1023, 1024}};
    char *memory = map_memory(4 * MIB);
    volatile char zero = memory[30 * PAGE];

    (void)state;
    assert_int_equal(zero, 0);
    expect_runs(memory, 4 * MIB, false, 0, NULL);
    write_pages(memory, 3, 4);
    write_pages(memory, 10, 20);
    write_pages(memory, 1023, 1024);
    expect_runs(memory, 4 * MIB, false, 3, expected);
    expect_runs(memory, 4 * MIB, true, 3, expected);
}

static pid_t start_child(void (*prepare)(char *memory), char *memory)
{
    int ready[2];
    char byte;
    pid_t pid;

    assert_int_equal(pipe2(ready, O_CLOEXEC), 0);
    pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (prepare)
            prepare(memory);
        (void)!write(ready[1], "", 1);
        for (;;)
            (void)pause();
    }
    (void)close(ready[1]);
    assert_int_equal(read(ready[0], &byte, 1), 1);
    (void)close(ready[0]);
    return pid;
}

static void end_child(pid_t pid)
{
    (void)kill(pid, SIGKILL);
    (void)waitpid(pid, NULL, 0);
}

static void pages_shared_with_a_child_are_not_exclusive(void **state)
{
    const size_t all[][2] = {{0, 100}}, own[][2] = {{0, 10}, {50, 51}};
    char *memory = map_memory(MIB);
    pid_t child;

    (void)state;
    write_pages(memory, 0, 100);
    child = start_child(NULL, NULL);
    write_pages(memory, 0, 10);
    write_pages(memory, 50, 51);
    expect_runs(memory, MIB, false, 1, all);
    expect_runs(memory, MIB, true, 2, own);
    end_child(child);
}

static void fill(char *memory)
{
    memset(memory, 1, 40 * MIB);
}

static void fill_little(char *memory)
{
    memset(memory, 1, 7 * MIB);
}

/* Creates memory that CRIU has to save: single pages, read-only and executable memory. */
static void fill_odd(char *memory)
{
    for (size_t i = 0; i < 40 * MIB / PAGE; i += 2)
        memory[i * PAGE] = 1;
}

static void fill_read_only(char *memory)
{
    fill(memory);
    (void)mprotect(memory, 40 * MIB, PROT_READ);
}

static void fill_code(char *memory)
{
    fill(memory);
    (void)mprotect(memory, 40 * MIB, PROT_READ | PROT_WRITE | PROT_EXEC);
}

/* UINT64_MAX: with gaps. */
static uint64_t count_selected(const struct memory_process *process, uint64_t at)
{
    CLEANUP(memory_selection_done) struct memory_selection selection = MEMORY_SELECTION_INIT;
    uint64_t chosen = 0;

    assert_int_equal(memory_select(process, 1, &selection, NULL), 0);
    for (size_t i = 0; i < selection.count; i++) {
        const struct memory_range *range = &selection.ranges[i];
        uint64_t boundary = (range->start / HUGE_PAGE + 1) * HUGE_PAGE;

        assert_int_equal(range->pid, process->pid);
        assert_int_equal(range->inner, 7);
        assert_true(range->start % HUGE_PAGE == 0 || range->start + range->length <= boundary);
        if (range->start < at || range->start >= at + 40 * MIB)
            continue; /* other memory of this program */
        if (range->start != at + chosen)
            return UINT64_MAX;
        chosen += range->length;
    }
    return chosen;
}

static void expect_selection(void (*prepare)(char *memory), uint64_t bytes)
{
    char *memory = map_memory(40 * MIB);
    struct memory_process process = {.pid = start_child(prepare, memory), .inner = 7};

    expect_bytes(count_selected, &process, (uintptr_t)memory, bytes);
    end_child(process.pid);
    assert_int_equal(munmap(memory, 40 * MIB), 0);
}

static void large_memory_is_selected(void **state)
{
    (void)state;
    expect_selection(fill, 40 * MIB);
}

/* A program with sanitizers has additional memory. */
static void small_memory_is_not_selected(void **state)
{
    CLEANUP(memory_selection_done) struct memory_selection selection = MEMORY_SELECTION_INIT;
    char *memory = map_memory(40 * MIB);
    struct memory_process process = {.pid = start_child(fill_little, memory), .inner = 7};

    (void)state;
    assert_int_equal(memory_select(&process, 1, &selection, NULL), 0);
    assert_true(selection.count == 0 || selection.bytes >= 8 * MIB);
    end_child(process.pid);
    assert_int_equal(munmap(memory, 40 * MIB), 0);
}

static void other_memory_is_not_selected(void **state)
{
    (void)state;
    expect_selection(fill_odd, 0);
    expect_selection(fill_read_only, 0);
    expect_selection(fill_code, 0);
}

/* The parent is not saved. */
static void inherited_memory_is_not_selected(void **state)
{
    char *memory = map_memory(40 * MIB);
    struct memory_process process = {.inner = 7};

    (void)state;
    fill(memory);
    process.pid = start_child(NULL, NULL);
    expect_bytes(count_selected, &process, (uintptr_t)memory, 0);
    end_child(process.pid);
    assert_int_equal(munmap(memory, 40 * MIB), 0);
}

/* UINT64_MAX: the two processes don't have exactly the pages that are stored. */
static uint64_t count_forked(const struct memory_process *processes, uint64_t start)
{
    CLEANUP(memory_selection_done) struct memory_selection selection = MEMORY_SELECTION_INIT;
    uint64_t stored = 0, used[3] = {0};

    assert_int_equal(memory_select(processes, 2, &selection, NULL), 0);
    for (size_t i = 0; i < selection.count; i++) {
        const struct memory_range *range = &selection.ranges[i];

        if (range->set && range->start >= start && range->start < start + 40 * MIB)
            stored += range->length;
    }
    for (size_t i = 0; i < selection.forked_count; i++) {
        const struct forked_run *run = &selection.forked[i];

        if (run->start < start || run->start >= start + 40 * MIB)
            continue;
        assert_in_range(run->process, 1, 2);
        assert_true(run->end <= start + 1000 * PAGE || run->start >= start + 1100 * PAGE);
        used[run->process] += run->end - run->start;
    }
    return used[1] == stored && used[2] == stored ? stored : UINT64_MAX;
}

/* Everything is shared, except for pages that one of the two has written since. */
static void shared_pages_are_selected_once(void **state)
{
    char *memory = map_memory(40 * MIB);
    struct memory_process processes[] = {{.pid = getpid(), .inner = 1}, {.inner = 2}};

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip(); /* the kernel doesn't show shared pages to other processes */
    }
    fill(memory);
    processes[1].pid = start_child(NULL, NULL);
    write_pages(memory, 1000, 1100);
    expect_bytes(count_forked, processes, (uintptr_t)memory, 40 * MIB - 100 * PAGE);
    end_child(processes[1].pid);
}

/* Pages that the kernel moves during the selection may be in it twice. */
static void hidden_memory_does_not_overlap(void **state)
{
    struct memory_range ranges[] = {{.inner = 1, .start = 2 * PAGE, .length = 2 * PAGE},
                                    {.inner = 1, .start = PAGE, .length = 30 * PAGE, .set = 1},
                                    {.inner = 2, .start = 8 * PAGE, .length = 2 * PAGE}};
    struct forked_run runs[] = {{1, 1, PAGE, 9 * PAGE}, {2, 1, PAGE, 9 * PAGE}};
    const struct memory_selection selection = {ranges, 3, 0, runs, 2, 0, NULL, 0};
    const struct bulk_memory_record expected[] = {{1, PAGE, 9 * PAGE}, {2, PAGE, 10 * PAGE}};
    char path[] = "/tmp/select-XXXXXX";
    CLEANUP(close_fd) int images = open(mkdtemp(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(free_ptr) char *data = NULL;
    size_t length;

    (void)state;
    assert_int_equal(memory_selection_announce(&selection, images, NULL), 0);
    assert_int_equal(file_read(images, BULK_MEMORY_FILE, PAGE, &data, &length), 0);
    assert_int_equal(length, sizeof expected);
    assert_memory_equal(data, expected, sizeof expected);
    assert_int_equal(unlinkat(images, BULK_MEMORY_FILE, 0), 0);
    assert_int_equal(unlinkat(images, FORKED_PAGES_FILE, 0), 0);
    assert_int_equal(rmdir(path), 0);
}

static void runs_intersect(void **state)
{
    struct page_run a[] = {{1, 5}, {7, 9}, {20, 30}}, b[] = {{0, 2}, {3, 8}, {9, 20}, {22, 30}};
    const struct page_run expected[] = {{1, 2}, {3, 5}, {7, 8}, {22, 30}};
    CLEANUP(page_runs_done) struct page_runs both = PAGE_RUNS_INIT;

    (void)state;
    assert_int_equal(
        page_runs_intersect(&(struct page_runs){a, 3}, &(struct page_runs){b, 4}, &both), 0);
    assert_int_equal(both.count, 4);
    assert_memory_equal(both.runs, expected, sizeof expected);
    assert_int_equal(page_runs_bytes(&both), 12);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(runs_are_pages_that_were_written),
        cmocka_unit_test(pages_shared_with_a_child_are_not_exclusive),
        cmocka_unit_test(large_memory_is_selected),
        cmocka_unit_test(small_memory_is_not_selected),
        cmocka_unit_test(other_memory_is_not_selected),
        cmocka_unit_test(inherited_memory_is_not_selected),
        cmocka_unit_test(shared_pages_are_selected_once),
        cmocka_unit_test(hidden_memory_does_not_overlap),
        cmocka_unit_test(runs_intersect),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
