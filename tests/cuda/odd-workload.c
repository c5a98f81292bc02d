/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CUDA programs that do what most don't, for capturing device memory beside the driver.
 *
 *     cuda-odd-workload [--pieces N] [--size MIB] [--mapped PATH] HABIT
 *
 *     quiet     nothing more
 *     forks     a thread forks all the time; each child asks the driver something, without exec
 *     worker    has a child that was forked after CUDA had started. Both map PATH, as processes of
 *               the real driver map its devices
 *     spawns    a thread starts programs all the time
 *     threads   64 threads at a time call the driver and end, again and again
 *     jumps     has left a function of the driver by longjmp(3) out of its callback
 *     closes    closes all descriptors above 2 before it uses CUDA
 *     loses     the same when it is told to, with SIGUSR2
 *     grows     has memory that the driver keeps for itself, until it gets SIGUSR2
 *     loads     a thread loads a library that is linked with the driver while others look up
 *               functions, again and again; ends after a while
 *     opens     opens memory of another process at each check, always by the same handle
 *     swaps     two processes open memory of each other at the same time, again and again, and end
 *
 * It has N pieces of device memory and says "ready". For SIGUSR1 it says "ok N" for the Nth time
 * that all is right, or "FAIL why". For SIGUSR2 it frees all pieces but one, says how many bytes of
 * the device are in use ("used N"), makes others in their place and says "ready" again.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <libgen.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cuda-api.h"
#include "must.h"

enum {
    PIECES_MAX = 4096,
    THREADS = 64,
    CHILD_TIMEOUT = 60,
    LOOK = 4096,
    SWAPS = 500,
    LOADS = 1000,
    LOOKING = 4
};

extern char **environ;

static size_t size = (size_t)2 << 20;
static int count = 4;
static uint64_t pieces[PIECES_MAX];
static uint32_t numbers[PIECES_MAX]; /* what each is full of */
static void *context;
static const char *habit;
static const char *mapped_path;
static uint64_t turns; /* of the habit */

/* --- memory --- */

static void piece_make(int index, uint32_t word)
{
    must(cuMemAlloc_v2(&pieces[index], size));
    must(cuMemsetD32_v2(pieces[index], word, size / sizeof word));
    numbers[index] = word;
}

/* Both ends: some thousand pieces take a moment otherwise. */
static void piece_check(int index)
{
    static uint32_t seen[2 * LOOK];

    must(cuMemcpyDtoH_v2(seen, pieces[index], LOOK * sizeof seen[0]));
    must(cuMemcpyDtoH_v2(seen + LOOK, pieces[index] + size - LOOK * sizeof seen[0],
                         LOOK * sizeof seen[0]));
    for (size_t i = 0; i < 2 * LOOK; i++) {
        if (seen[i] != numbers[index])
            fail("piece %d has %08x instead of %08x", index, seen[i], numbers[index]);
    }
}

/* The first word of the other process's memory is the number of checks. */
static struct cu_ipc_memory memory_of_other;

static void check_other(unsigned checks)
{
    uint64_t address;
    uint32_t word;

    must(cuIpcOpenMemHandle_v2(&address, memory_of_other, 1));
    must(cuMemcpyDtoH_v2(&word, address, sizeof word));
    if (word != checks)
        fail("the other process has seen %u checks instead of %u", word, checks);
    must(cuMemsetD32_v2(address, word + 1, 1));
    must(cuIpcCloseMemHandle(address));
}

static void check(void)
{
    static unsigned checks;
    static uint64_t before;
    uint64_t now = __atomic_load_n(&turns, __ATOMIC_SEQ_CST);

    for (int i = 0; i < count; i++)
        piece_check(i);
    if (strcmp(habit, "opens") == 0)
        check_other(checks);
    /* What it does besides goes on, too. */
    while (now > 0 && now == before) {
        (void)usleep(1000);
        now = __atomic_load_n(&turns, __ATOMIC_SEQ_CST);
    }
    before = now;
    (void)printf("ok %u\n", ++checks);
}

static void flip_bits(void)
{
    size_t available, total;

    for (int i = 1; i < count; i++)
        must(cuMemFree_v2(pieces[i]));
    must(cuMemGetInfo_v2(&available, &total));
    (void)printf("used %zu\n", total - available);
    (void)fflush(stdout);
    for (int i = 1; i < count; i++)
        piece_make(i, numbers[i] + 1);
    (void)printf("ready\n");
}

/* Pieces of this size are the library's. */
static void grow(void)
{
    for (int i = 0; i < count; i++)
        must(cuMemFree_v2(pieces[i]));
    size = (size_t)4 << 20;
    for (int i = 0; i < count; i++)
        piece_make(i, numbers[i] + 1);
    (void)printf("grown\n");
}

/* --- habits --- */

static void done_once(void)
{
    (void)__atomic_fetch_add(&turns, 1, __ATOMIC_SEQ_CST);
}

/* The driver does not work in a child, but it answers. */
static void child_run(void) __attribute__((noreturn));

static void child_run(void)
{
    uint64_t pointer;
    void *current;

    (void)alarm(CHILD_TIMEOUT);
    (void)cuCtxGetCurrent(&current);
    (void)cuMemAlloc_v2(&pointer, size);
    (void)cuMemFree_v2(pieces[0]);
    _exit(0);
}

static void *fork_for_ever(void *unused)
{
    (void)unused;
    must(cuCtxSetCurrent(context));
    for (;; done_once()) {
        pid_t child = fork();
        int status = -1;

        if (child == 0)
            child_run();
        if (child < 0 || waitpid(child, &status, 0) != child || status != 0)
            fail("a child ended with %#x", status);
    }
    return NULL;
}

/* Answers each byte, until the parent has ended. */
static void answer(int end) __attribute__((noreturn));

static void answer(int end)
{
    char byte;

    while (read(end, &byte, 1) == 1 && write(end, &byte, 1) == 1) {
    }
    _exit(0);
}

/* The real driver maps devices, and unmaps them for a checkpoint. This process does so as soon as
 * the child has the mapping. */
static void *ask_worker(void *unused)
{
    int device = open(mapped_path, O_RDONLY | O_CLOEXEC), ends[2];
    void *memory = mmap(NULL, LOOK, PROT_READ, MAP_SHARED, device, 0);
    char byte = 0;

    (void)unused;
    if (memory == MAP_FAILED || close(device) < 0 || socketpair(AF_UNIX, SOCK_STREAM, 0, ends) < 0)
        fail("can't map %s: %s", mapped_path, strerror(errno));
    if (fork() == 0) {
        (void)close(ends[0]);
        answer(ends[1]);
    }
    (void)close(ends[1]);
    (void)munmap(memory, LOOK);
    for (;; done_once()) {
        if (write(ends[0], &byte, 1) != 1 || read(ends[0], &byte, 1) != 1)
            fail("the worker has ended");
        (void)usleep(1000);
    }
    return NULL;
}

static void *spawn_for_ever(void *unused)
{
    static char *const command[] = {(char *)(uintptr_t) "true", NULL};

    (void)unused;
    for (;; done_once()) {
        pid_t child;
        int status = -1, r = posix_spawnp(&child, command[0], NULL, NULL, command, environ);

        if (r != 0 || waitpid(child, &status, 0) != child || status != 0)
            fail("a program ended with %#x", status);
    }
    return NULL;
}

/* Allocates, so that threads are inside for a while. */
static void *live_shortly(void *unused)
{
    uint64_t pointer;

    (void)unused;
    must(cuCtxSetCurrent(context));
    must(cuMemAlloc_v2(&pointer, size));
    must(cuMemFree_v2(pointer));
    return NULL;
}

static void *start_threads_for_ever(void *unused)
{
    pthread_t threads[THREADS];

    (void)unused;
    for (;; done_once()) {
        for (int i = 0; i < THREADS; i++) {
            if (pthread_create(&threads[i], NULL, live_shortly, NULL) != 0)
                fail("can't start a thread");
        }
        for (int i = 0; i < THREADS; i++)
            (void)pthread_join(threads[i], NULL);
    }
    return NULL;
}

static jmp_buf outside;

static size_t leave(int block_size)
{
    (void)block_size;
    longjmp(outside, 1);
}

static __attribute__((noinline)) void call_and_leave(void)
{
    int grid, block;

    if (setjmp(outside) == 0)
        (void)cuOccupancyMaxPotentialBlockSize(&grid, &block, NULL, leave, 0, 0);
}

/* From further down the stack than the call that was left. */
static __attribute__((noinline)) void call_deep(int depth)
{
    volatile char room[24];
    void *current;

    room[0] = (char)depth;
    if (depth > 0)
        call_deep(depth - 1);
    else
        must(cuCtxGetCurrent(&current));
    room[1] = room[0];
}

static void *jump_for_ever(void *unused)
{
    (void)unused;
    must(cuCtxSetCurrent(context));
    call_and_leave();
    for (;; done_once())
        call_deep(20);
    return NULL;
}

/* The memory is freed when the GPU is idle, at the next allocation. */
static void free_during_capture(void)
{
    uint64_t pointers[2];
    void *stream, *graph, *captured;

    must(cuGraphCreate(&graph, 0));
    must(cuStreamCreate(&stream, 0));
    for (int i = 0; i < 2; i++)
        must(cuMemAlloc_v2(&pointers[i], size));
    must(cuStreamBeginCapture_v2(stream, 0));
    must(cuMemFree_v2(pointers[0]));
    must(cuStreamEndCapture(stream, &captured));
    must(cuStreamBeginCaptureToGraph(stream, graph, NULL, NULL, 0, 0));
    if (cuStreamBeginCapture_v2(stream, 0) == 0)
        fail("a stream is captured twice");
    must(cuMemFree_v2(pointers[1]));
    must(cuStreamEndCapture(stream, &captured));
    must(cuStreamDestroy_v2(stream));
}

static void await_other(void *end)
{
    char byte;

    if (read(*(int *)end, &byte, 1) != 1)
        fail("the other process is gone");
}

/* The GPU is busy until the other process has opened the memory, too. */
static void swap_once(int end, struct cu_ipc_memory other, bool allocate)
{
    uint64_t opened, pointer;

    if (allocate)
        free_during_capture();
    must(cuIpcOpenMemHandle_v2(&opened, other, 1));
    must(cuLaunchHostFunc(NULL, await_other, &end));
    if (write(end, "", 1) != 1)
        fail("the other process is gone");
    if (allocate) {
        must(cuMemAlloc_v2(&pointer, size));
        must(cuMemFree_v2(pointer));
    }
    must(cuIpcCloseMemHandle(opened));
}

/* With a child that was forked before either used CUDA. */
static void swap_and_end(int *ends, pid_t child) __attribute__((noreturn));

static void swap_and_end(int *ends, pid_t child)
{
    int end = ends[child == 0], status = 0;
    struct cu_ipc_memory own, other;

    (void)close(ends[child != 0]);
    must(cuIpcGetMemHandle(&own, pieces[0]));
    for (int i = 0; i < SWAPS; i++) {
        if (write(end, &own, sizeof own) != sizeof own ||
            read(end, &other, sizeof other) != sizeof other)
            fail("the other process is gone");
        swap_once(end, other, i % 2);
    }
    /* Nobody ends while the other may still open memory of it. */
    if (write(end, &own, sizeof own) != sizeof own ||
        read(end, &other, sizeof other) != sizeof other)
        fail("the other process is gone");
    if (child > 0 && (waitpid(child, &status, 0) != child || status != 0))
        fail("the other process ended with %#x", status);
    exit(0);
}

/* With pauses, because dlsym(3) waits for dlopen(3) at its end, and has to begin in the midst of
 * it. */
static void *look_up_for_ever(void *unused)
{
    (void)unused;
    for (unsigned i = 0;; i = (i + 7) % 100) {
        (void)dlsym(RTLD_DEFAULT, "cuInit");
        (void)usleep(i);
    }
    return NULL;
}

static void load_and_end(void) __attribute__((noreturn));

static void load_and_end(void)
{
    char program[4096] = "", path[4096];
    pthread_t thread;

    if (readlink("/proc/self/exe", program, sizeof program - 1) < 0)
        fail("can't find this program");
    (void)snprintf(path, sizeof path, "%.4000s/cuda-loaded.so", dirname(program));
    for (int i = 0; i < LOOKING; i++) {
        if (pthread_create(&thread, NULL, look_up_for_ever, NULL) != 0)
            fail("can't start a thread");
    }
    for (int i = 0; i < LOADS; i++) {
        void *library = dlopen(path, RTLD_NOW);

        if (!library)
            fail("%s", dlerror());
        (void)dlclose(library);
    }
    exit(0);
}

/* The child only keeps its memory. */
static void share_with_parent(const int *ends, pid_t child)
{
    if (child > 0) {
        if (read(ends[0], &memory_of_other, sizeof memory_of_other) != sizeof memory_of_other)
            fail("the other process is gone");
        return;
    }
    must(cuMemsetD32_v2(pieces[0], 0, 1));
    must(cuIpcGetMemHandle(&memory_of_other, pieces[0]));
    if (write(ends[1], &memory_of_other, sizeof memory_of_other) != sizeof memory_of_other)
        fail("the other process is gone");
    for (;;)
        (void)pause();
}

static void close_all(void)
{
    if (close_range(3, ~0U, 0) < 0)
        fail("can't close descriptors: %s", strerror(errno));
}

static const struct {
    const char *name;
    void *(*run)(void *unused);
} habits[] = {{"quiet", NULL},
              {"forks", fork_for_ever},
              {"worker", ask_worker},
              {"spawns", spawn_for_ever},
              {"threads", start_threads_for_ever},
              {"jumps", jump_for_ever},
              {"closes", NULL},
              {"loses", NULL},
              {"grows", NULL},
              {"loads", NULL},
              {"opens", NULL},
              {"swaps", NULL}};

static void habit_start(void)
{
    for (size_t i = 0; i < sizeof habits / sizeof habits[0]; i++) {
        pthread_t thread;

        if (strcmp(habits[i].name, habit) != 0)
            continue;
        if (habits[i].run && pthread_create(&thread, NULL, habits[i].run, NULL) != 0)
            fail("can't start a thread");
        return;
    }
    fail("\"%s\" is no habit", habit);
}

static void serve(const sigset_t *signals) __attribute__((noreturn));

static void serve(const sigset_t *signals)
{
    for (;;) {
        int number;

        if (sigwait(signals, &number) != 0)
            continue;
        if (number == SIGUSR1)
            check();
        else if (strcmp(habit, "loses") == 0)
            close_all();
        else if (strcmp(habit, "grows") == 0)
            grow();
        else
            flip_bits();
        (void)fflush(stdout);
    }
}

int main(int argc, char **argv)
{
    static const struct option options[] = {{"pieces", required_argument, NULL, 'p'},
                                            {"size", required_argument, NULL, 's'},
                                            {"mapped", required_argument, NULL, 'm'},
                                            {NULL, 0, NULL, 0}};
    sigset_t signals;
    int option, device, ends[2];
    pid_t child = -1;

    while ((option = getopt_long(argc, argv, "", options, NULL)) != -1) {
        if (option == 'p')
            count = atoi(optarg);
        else if (option == 's')
            size = (size_t)atoi(optarg) << 20;
        else if (option == 'm')
            mapped_path = optarg;
        else
            return 2;
    }
    if (count < 1 || count > PIECES_MAX || size == 0 || optind + 1 != argc)
        return 2;
    habit = argv[optind];
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGUSR1);
    (void)sigaddset(&signals, SIGUSR2);
    (void)sigprocmask(SIG_BLOCK, &signals, NULL);
    if (strcmp(habit, "closes") == 0)
        close_all();
    if (strcmp(habit, "swaps") == 0 || strcmp(habit, "opens") == 0) {
        if (socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends) < 0)
            fail("can't make a socket");
        child = fork();
    }
    must(cuInit(0));
    must(cuDeviceGet(&device, 0));
    must(cuDevicePrimaryCtxRetain(&context, device));
    must(cuCtxSetCurrent(context));
    for (int i = 0; i < count; i++)
        piece_make(i, (uint32_t)(i + 1) * 0x01010101);
    if (strcmp(habit, "swaps") == 0)
        swap_and_end(ends, child);
    if (strcmp(habit, "loads") == 0)
        load_and_end();
    if (strcmp(habit, "opens") == 0)
        share_with_parent(ends, child);
    habit_start();
    (void)printf("ready\n");
    (void)fflush(stdout);
    serve(&signals);
}
