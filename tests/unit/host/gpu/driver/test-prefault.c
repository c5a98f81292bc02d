/* SPDX-License-Identifier: Apache-2.0 */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/clock.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "data/copy/collapse.h"
#include "data/copy/engine.h"
#include "host/gpu/driver/prefault.h"

enum { SIZE = 160 << 20, PAGE = 4096, TIMEOUT_MSEC = 20000, PAUSE_MSEC = 10 };

struct observation {
    size_t old_pages, new_pages, changed_bytes;
};

static size_t count_resident_pages(char *memory)
{
    static unsigned char resident[SIZE / PAGE];
    size_t count = 0;

    (void)mincore(memory, SIZE, resident);
    for (size_t i = 0; i < SIZE / PAGE; i++)
        count += resident[i] & 1;
    return count;
}

/* Like the driver's thread, this one runs while the main thread is stopped. It extends a mapping
 * that the program has never used, and writes to the new part. */
static void *play_driver(void *context)
{
    const int socket = *(int *)context, flags = MAP_PRIVATE | MAP_ANONYMOUS;
    char *area = mmap(NULL, 2 * SIZE + HUGE_PAGE, PROT_READ | PROT_WRITE, flags, -1, 0);
    char *old = area + -(uintptr_t)area % HUGE_PAGE, *new = old + SIZE, byte;
    struct observation seen = {0};

    (void)munmap(new, SIZE);
    (void)ipc_send(socket, "", 1, NULL, 0);
    (void)ipc_receive(socket, &byte, 1, NULL, 0, IPC_WAIT_FOREVER);
    (void)mmap(new, SIZE, PROT_READ | PROT_WRITE, flags | MAP_FIXED, -1, 0);
    for (size_t at = 0; at < SIZE / 2; at += HUGE_PAGE)
        new[at] = 'x';
    for (int msec = 0; msec < TIMEOUT_MSEC && seen.new_pages < SIZE / PAGE; msec += PAUSE_MSEC) {
        seen.new_pages = count_resident_pages(new);
        clock_sleep_msec(PAUSE_MSEC);
    }
    seen.old_pages = count_resident_pages(old);
    for (size_t at = 0; at < SIZE; at += HUGE_PAGE)
        seen.changed_bytes += new[at] != (at < SIZE / 2 ? 'x' : 0);
    (void)ipc_send(socket, &seen, sizeof seen, NULL, 0);
    return NULL;
}

static int play_program(int socket, void *context)
{
    pthread_t thread;

    (void)context;
    return pthread_create(&thread, NULL, play_driver, &socket) || pthread_join(thread, NULL);
}

static void only_new_memory_of_a_stopped_process_is_allocated(void **state)
{
    struct observation seen;
    struct prefault *prefault;
    struct leaf program;
    char byte;

    (void)state;
    if (copy_threads(0) < 2) {
        print_message("this needs two processors\n");
        skip();
    }
    assert_int_equal(leaf_start(play_program, NULL, LEAF_DIES_WITH_PARENT, &program, NULL), 0);
    assert_int_equal(ipc_receive(program.socket, &byte, 1, NULL, 0, IPC_WAIT_FOREVER), 1);
    assert_null(prefault_start(program.pid));

    assert_int_equal(ptrace(PTRACE_SEIZE, program.pid, NULL, NULL), 0);
    assert_int_equal(ptrace(PTRACE_INTERRUPT, program.pid, NULL, NULL), 0);
    assert_int_equal(waitpid(program.pid, NULL, 0), program.pid);
    prefault = prefault_start(program.pid);
    assert_non_null(prefault);
    assert_int_equal(ipc_send(program.socket, "", 1, NULL, 0), 0);
    assert_int_equal(ipc_receive(program.socket, &seen, sizeof seen, NULL, 0, IPC_WAIT_FOREVER),
                     sizeof seen);
    prefault_free(prefault);
    leaf_done(&program);
    assert_int_equal(seen.new_pages, SIZE / PAGE);
    assert_int_equal(seen.old_pages, 0);
    assert_int_equal(seen.changed_bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_new_memory_of_a_stopped_process_is_allocated),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
