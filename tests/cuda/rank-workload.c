/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Processes whose GPUs work together without a pause, with memory that they share as NCCL does.
 * Runs on the stand-in and on a real driver, also with all of them on one GPU.
 *
 *     cuda-rank-workload [--ranks N] [--size MIB] [--ahead ROUNDS] [--wait-on-host] [--own-gpu]
 *                        WAY…
 *
 *     descriptor  device memory by handles that become descriptors (NCCL's default)
 *     legacy      device memory by CUDA IPC
 *     file        files in /dev/shm that are registered with the driver
 *     kept        like descriptor, but its maker keeps it open, and the others take it from there
 *                 (PyTorch's expandable segments)
 *     host        host memory by handles that become descriptors
 *     small       like legacy, with an allocation of a few kilobytes
 *     multicast   like descriptor, and there is a multicast object (never on a real driver)
 *     nccl        what NCCL chooses on GPUs with NVSwitch: multicast without NCCL_NVLS_ENABLE=0,
 *                 else legacy with NCCL_CUMEM_ENABLE=0, else descriptor
 *
 * In each round every rank makes data, waits on its GPU until the others have theirs, adds all of
 * it up, and waits until the others have read its own. The ways take turns. Ranks submit some
 * rounds ahead, so they are seldom at the same point.
 *
 * With --own-gpu, each rank sees only its own GPU, which has the number 0 there.
 *
 * With --wait-on-host, no kernel waits for another process. A real GPU stops kernels of two
 * processes that wait for each other on it after a checkpoint (Xid 109).
 *
 * The first process says "ready". For SIGUSR1 it says "ok N" for the Nth time when all ranks have
 * the right sums and have got on, for SIGUSR2 "rounds N", or "FAIL why". For the latter it first
 * takes a kept descriptor once more.
 */
#include <errno.h>
#include <getopt.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include "kernels.h"
#include "must.h"

enum {
    RANKS_MAX = 8,
    WAYS_MAX = 7,
    BLOCK = 256,
    FLAGS = 64,         /* words before the data */
    NUMBERS = 8 * 1024, /* that are added up */
    LOOK = 16,          /* words that the host compares */
    SMALL = 256 * 1024,
    REGISTER = 1 | 2, /* CU_MEMHOSTREGISTER_PORTABLE, …_DEVICEMAP */
};

enum way { DESCRIPTOR, LEGACY, IN_FILE, HOST, SMALL_LEGACY, MULTICAST, KEPT };

static const char *const way_names[] = {"descriptor", "legacy",    "file", "host",
                                        "small",      "multicast", "kept"};

static int rank_count = 2, way_count, own_rank, ahead = 3;
static bool wait_on_host, own_gpu;
static enum way ways[WAYS_MAX];
static size_t size = (size_t)4 << 20;
static int meshes[RANKS_MAX][RANKS_MAX]; /* sockets: [own][other] */
static int files[WAYS_MAX][RANKS_MAX];   /* in /dev/shm */
static struct kept {
    pid_t pid;
    int fd;
} kept[RANKS_MAX];

/* What all processes see. */
static struct {
    unsigned wanted, checked[RANKS_MAX];
    uint64_t rounds[RANKS_MAX];
} * common;

/* Memory of all ranks, as this one sees it: words that the others set, and data. */
static uint64_t boxes[WAYS_MAX][RANKS_MAX];
static uint64_t result, total; /* of this rank alone */
static uint64_t expected[LOOK];
static void *fill_kernel, *add_kernel, *post_kernel, *await_kernel;
static void *context, *stream;

/* --- passing things on --- */

static void send_to(int other, const void *data, size_t length, int fd)
{
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof fd)];
    } control = {.header = {.cmsg_level = SOL_SOCKET,
                            .cmsg_type = SCM_RIGHTS,
                            .cmsg_len = CMSG_LEN(sizeof fd)}};
    struct iovec part = {(void *)(uintptr_t)data, length};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};

    if (fd >= 0) {
        memcpy(CMSG_DATA(&control.header), &fd, sizeof fd);
        message.msg_control = &control;
        message.msg_controllen = sizeof control;
    }
    if (sendmsg(meshes[own_rank][other], &message, MSG_NOSIGNAL) != (ssize_t)length)
        fail("can't send to rank %d: %s", other, strerror(errno));
}

static int receive_from(int other, void *data, size_t length)
{
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control = {0};
    struct iovec part = {data, length};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = &control,
                             .msg_controllen = sizeof control};
    int fd = -1;

    if (recvmsg(meshes[own_rank][other], &message, MSG_CMSG_CLOEXEC) != (ssize_t)length)
        fail("can't receive from rank %d: %s", other, strerror(errno));
    if (message.msg_controllen > 0 && control.header.cmsg_type == SCM_RIGHTS)
        memcpy(&fd, CMSG_DATA(&control.header), sizeof fd);
    return fd;
}

static void meet(void)
{
    char byte = 0;

    for (int other = 0; other < rank_count; other++) {
        if (other != own_rank)
            send_to(other, &byte, 1, -1);
    }
    for (int other = 0; other < rank_count; other++) {
        if (other != own_rank)
            (void)receive_from(other, &byte, 1);
    }
}

/* --- sharing --- */

static uint64_t show(uint64_t handle, bool on_host)
{
    struct cu_access access = {.location = {.type = CU_LOCATION_DEVICE},
                               .flags = CU_ACCESS_READ_WRITE};
    uint64_t address;

    must(cuCtxGetDevice(&access.location.id));
    must(cuMemAddressReserve(&address, size, 0, 0, 0));
    must(cuMemMap(address, size, 0, handle, 0));
    must(cuMemSetAccess(address, size, &access, 1));
    access.location = (struct cu_location){CU_LOCATION_HOST_NUMA, 0};
    if (on_host)
        must(cuMemSetAccess(address, size, &access, 1));
    return address;
}

static void share_descriptors(int way, bool on_host)
{
    struct cu_allocation_properties properties = {
        .type = CU_ALLOCATION_PINNED,
        .requested_handle_types = CU_HANDLE_POSIX_FD,
        .location = {.type = on_host ? CU_LOCATION_HOST_NUMA : CU_LOCATION_DEVICE}};
    uint64_t handle;
    int fd;

    if (!on_host)
        must(cuCtxGetDevice(&properties.location.id));
    must(cuMemCreate(&handle, size, &properties, 0));
    boxes[way][own_rank] = show(handle, on_host);
    for (int other = 0; other < rank_count; other++) {
        if (other == own_rank)
            continue;
        must(cuMemExportToShareableHandle(&fd, handle, CU_HANDLE_POSIX_FD, 0));
        send_to(other, &own_rank, sizeof own_rank, fd);
        (void)close(fd);
    }
    for (int other = 0; other < rank_count; other++) {
        int number;

        if (other == own_rank)
            continue;
        fd = receive_from(other, &number, sizeof number);
        must(cuMemImportFromShareableHandle(&handle, (void *)(intptr_t)fd, CU_HANDLE_POSIX_FD));
        (void)close(fd);
        boxes[way][other] = show(handle, on_host);
    }
}

static uint64_t import_kept(const struct kept *from)
{
    int process = (int)syscall(SYS_pidfd_open, from->pid, 0);
    int fd = (int)syscall(SYS_pidfd_getfd, process, from->fd, 0);
    uint64_t handle;

    if (fd < 0)
        fail("can't take descriptor %d: %s", from->fd, strerror(errno));
    must(cuCtxSetCurrent(context));
    must(cuMemImportFromShareableHandle(&handle, (void *)(intptr_t)fd, CU_HANDLE_POSIX_FD));
    (void)close(fd);
    (void)close(process);
    return handle;
}

static void share_kept(int way)
{
    struct cu_allocation_properties properties = {.type = CU_ALLOCATION_PINNED,
                                                  .requested_handle_types = CU_HANDLE_POSIX_FD,
                                                  .location = {.type = CU_LOCATION_DEVICE}};
    uint64_t handle;

    must(cuCtxGetDevice(&properties.location.id));
    must(cuMemCreate(&handle, size, &properties, 0));
    boxes[way][own_rank] = show(handle, false);
    kept[own_rank].pid = getpid();
    must(cuMemExportToShareableHandle(&kept[own_rank].fd, handle, CU_HANDLE_POSIX_FD, 0));
    for (int other = 0; other < rank_count; other++) {
        if (other != own_rank)
            send_to(other, &kept[own_rank], sizeof kept[0], -1);
    }
    for (int other = 0; other < rank_count; other++) {
        if (other == own_rank)
            continue;
        (void)receive_from(other, &kept[other], sizeof kept[0]);
        boxes[way][other] = show(import_kept(&kept[other]), false);
    }
}

static void share_legacy(int way, size_t length)
{
    struct cu_ipc_memory handle;

    /* NCCL tries it first, with memory that nobody opens. */
    must(cuMemAlloc_v2(&boxes[way][own_rank], length));
    must(cuIpcGetMemHandle(&handle, boxes[way][own_rank]));
    must(cuMemFree_v2(boxes[way][own_rank]));
    must(cuMemAlloc_v2(&boxes[way][own_rank], length));
    must(cuIpcGetMemHandle(&handle, boxes[way][own_rank]));
    for (int other = 0; other < rank_count; other++) {
        if (other != own_rank)
            send_to(other, &handle, sizeof handle, -1);
    }
    for (int other = 0; other < rank_count; other++) {
        if (other == own_rank)
            continue;
        (void)receive_from(other, &handle, sizeof handle);
        must(cuIpcOpenMemHandle_v2(&boxes[way][other], handle, 1));
    }
}

static void share_files(int way)
{
    for (int rank = 0; rank < rank_count; rank++) {
        void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, files[way][rank], 0);

        if (memory == MAP_FAILED)
            fail("can't map a file: %s", strerror(errno));
        must(cuMemHostRegister_v2(memory, size, REGISTER));
        must(cuMemHostGetDevicePointer_v2(&boxes[way][rank], memory, 0));
    }
}

static void make_multicast(void)
{
    const struct cu_multicast_properties properties = {
        .device_count = (unsigned)rank_count, .size = size, .handle_types = CU_HANDLE_POSIX_FD};
    uint64_t handle;

    must(cuMulticastCreate(&handle, &properties));
    must(cuMulticastAddDevice(handle, 0));
}

static void share(int way)
{
    switch (ways[way]) {
    case DESCRIPTOR:
    case HOST:
        share_descriptors(way, ways[way] == HOST);
        break;
    case LEGACY:
    case SMALL_LEGACY:
        share_legacy(way, ways[way] == LEGACY ? size : SMALL);
        break;
    case IN_FILE:
        share_files(way);
        break;
    case KEPT:
        share_kept(way);
        break;
    case MULTICAST:
        make_multicast();
        share_descriptors(way, false);
        break;
    }
}

/* --- rounds --- */

static void launch(void *kernel, uint64_t to, uint64_t from, uint64_t count)
{
    must(cuLaunchKernel(kernel, (unsigned)((count + BLOCK - 1) / BLOCK), 1, 1, BLOCK, 1, 1, 0,
                        stream, (void *[]){&to, &from, &count}, NULL));
}

static uint64_t data_of(int way, int rank)
{
    return boxes[way][rank] + FLAGS * sizeof(uint64_t);
}

/* Each rank sets a word of the others, and waits for those that they set here. */
static void meet_on_gpus(int way, uint64_t number)
{
    if (wait_on_host) {
        must(cuStreamSynchronize(stream));
        meet();
        return;
    }
    for (int other = 0; other < rank_count; other++) {
        if (other != own_rank)
            launch(post_kernel, boxes[way][other] + (size_t)own_rank * 8, number, 1);
    }
    for (int other = 0; other < rank_count; other++) {
        if (other != own_rank)
            launch(await_kernel, boxes[way][own_rank] + (size_t)other * 8, number, 1);
    }
}

static uint64_t seed_of(uint64_t round, int rank)
{
    return round << 20 | (uint64_t)rank << 16;
}

static void submit_round(uint64_t round)
{
    int way = (int)(round % (unsigned)way_count);

    launch(fill_kernel, data_of(way, own_rank), seed_of(round, own_rank), NUMBERS);
    meet_on_gpus(way, 2 * round + 1);
    must(cuMemsetD8Async(result, 0, NUMBERS * sizeof(uint64_t), stream));
    for (int rank = 0; rank < rank_count; rank++)
        launch(add_kernel, result, data_of(way, rank), NUMBERS);
    launch(add_kernel, total, result, NUMBERS);
    meet_on_gpus(way, 2 * round + 2);
    for (uint64_t i = 0; i < LOOK; i++) {
        for (int rank = 0; rank < rank_count; rank++)
            expected[i] += kernel_word(seed_of(round, rank) + i);
    }
}

static void check(uint64_t round)
{
    uint64_t seen[LOOK];

    must(cuMemcpyDtoH_v2(seen, total, sizeof seen));
    for (int i = 0; i < LOOK; i++) {
        if (seen[i] != expected[i])
            fail("rank %d, round %llu: word %d is %016llx instead of %016llx", own_rank,
                 (unsigned long long)round, i, (unsigned long long)seen[i],
                 (unsigned long long)expected[i]);
    }
}

static void *work_for_ever(void *unused)
{
    static uint64_t last_check;
    unsigned *checked = &common->checked[own_rank];

    (void)unused;
    must(cuCtxSetCurrent(context));
    for (uint64_t round = 1;; round++) {
        unsigned wanted = __atomic_load_n(&common->wanted, __ATOMIC_SEQ_CST);

        submit_round(round);
        if (round % (unsigned)ahead == (unsigned)own_rank % (unsigned)ahead)
            must(cuStreamSynchronize(stream));
        __atomic_store_n(&common->rounds[own_rank], round, __ATOMIC_SEQ_CST);
        if (*checked == wanted || round < last_check + 2)
            continue;
        must(cuStreamSynchronize(stream));
        check(round);
        last_check = round;
        __atomic_store_n(checked, wanted, __ATOMIC_SEQ_CST);
    }
    return NULL;
}

/* --- the beginning --- */

static void get_ready(void)
{
    int count, device;
    char number[16];
    void *module;

    (void)snprintf(number, sizeof number, "%d", own_rank);
    if (own_gpu)
        (void)setenv("CUDA_VISIBLE_DEVICES", number, 1);
    must(cuInit(0));
    must(cuDeviceGetCount(&count));
    must(cuDeviceGet(&device, own_rank % count));
    must(cuDevicePrimaryCtxRetain(&context, device));
    must(cuCtxSetCurrent(context));
    must(cuModuleLoadData(&module, kernels_ptx));
    must(cuModuleGetFunction(&fill_kernel, module, "fill"));
    must(cuModuleGetFunction(&add_kernel, module, "total"));
    must(cuModuleGetFunction(&post_kernel, module, "post"));
    must(cuModuleGetFunction(&await_kernel, module, "await"));
    must(cuStreamCreate(&stream, CU_STREAM_FLAG_NON_BLOCKING));
    must(cuMemAlloc_v2(&result, size));
    must(cuMemAlloc_v2(&total, size));
    must(cuMemsetD8_v2(total, 0, size));
    for (int way = 0; way < way_count; way++) {
        share(way);
        must(cuMemsetD8_v2(boxes[way][own_rank], 0, FLAGS * sizeof(uint64_t)));
    }
    must(cuCtxSynchronize());
    meet();
}

static void make_sockets(void)
{
    for (int a = 0; a < rank_count; a++) {
        for (int b = 0; b < a; b++) {
            int ends[2];

            if (socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends) < 0)
                fail("can't make a socket");
            meshes[a][b] = ends[0];
            meshes[b][a] = ends[1];
        }
    }
}

/* The names are gone as soon as all have the files, as with NCCL. */
static void make_files(int way)
{
    for (int rank = 0; rank < rank_count; rank++) {
        char path[] = "/dev/shm/ranks-XXXXXX";

        files[way][rank] = mkstemp(path);
        if (files[way][rank] < 0 || ftruncate(files[way][rank], (off_t)size) < 0 ||
            unlink(path) < 0)
            fail("can't make a file in /dev/shm: %s", strerror(errno));
    }
}

static void start_others(void)
{
    for (int rank = 1; rank < rank_count; rank++) {
        if (fork() != 0)
            continue;
        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        own_rank = rank;
        get_ready();
        (void)work_for_ever(NULL);
    }
}

static void answer(int number)
{
    unsigned wanted = common->wanted + 1;

    if (number == SIGUSR2 && kept[rank_count - 1].pid > 0)
        must(cuMemRelease(import_kept(&kept[rank_count - 1])));
    if (number == SIGUSR2) {
        (void)printf("rounds %llu\n", (unsigned long long)common->rounds[0]);
        return;
    }
    __atomic_store_n(&common->wanted, wanted, __ATOMIC_SEQ_CST);
    for (int rank = 0; rank < rank_count; rank++) {
        while (__atomic_load_n(&common->checked[rank], __ATOMIC_SEQ_CST) != wanted)
            (void)usleep(1000);
    }
    (void)printf("ok %u\n", wanted);
}

static bool is_turned_off(const char *variable)
{
    const char *value = getenv(variable);

    return value && strcmp(value, "0") == 0;
}

static enum way way_of_nccl(void)
{
    if (!is_turned_off("NCCL_NVLS_ENABLE"))
        return MULTICAST;
    return is_turned_off("NCCL_CUMEM_ENABLE") ? LEGACY : DESCRIPTOR;
}

static void read_ways(char **names)
{
    for (; *names; names++) {
        size_t way = 0;

        while (way < WAYS_MAX && strcmp(way_names[way], *names) != 0)
            way++;
        if (strcmp(*names, "nccl") == 0)
            way = way_of_nccl();
        if (way == WAYS_MAX || way_count == WAYS_MAX)
            fail("there is no way \"%s\"", *names);
        ways[way_count] = (enum way)way;
        if (ways[way_count] == IN_FILE)
            make_files(way_count);
        way_count++;
    }
    if (way_count == 0)
        fail("no way to share memory");
}

int main(int argc, char **argv)
{
    static const struct option options[] = {
        {"ranks", required_argument, NULL, 'r'}, {"size", required_argument, NULL, 's'},
        {"ahead", required_argument, NULL, 'a'}, {"wait-on-host", no_argument, NULL, 'w'},
        {"own-gpu", no_argument, NULL, 'o'},     {NULL, 0, NULL, 0}};
    sigset_t signals;
    pthread_t thread;
    int option, number;

    while ((option = getopt_long(argc, argv, "", options, NULL)) != -1) {
        if (option == 'r')
            rank_count = atoi(optarg);
        else if (option == 's')
            size = (size_t)atoi(optarg) << 20;
        else if (option == 'a')
            ahead = atoi(optarg);
        else if (option == 'w')
            wait_on_host = true;
        else if (option == 'o')
            own_gpu = true;
        else
            return 2;
    }
    if (rank_count < 1 || rank_count > RANKS_MAX || size < ((size_t)2 << 20) || ahead < 1)
        return 2;
    read_ways(argv + optind);
    make_sockets();
    common = mmap(NULL, sizeof *common, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (common == MAP_FAILED)
        fail("no memory");
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGUSR1);
    (void)sigaddset(&signals, SIGUSR2);
    (void)sigprocmask(SIG_BLOCK, &signals, NULL);
    start_others();
    get_ready();
    if (pthread_create(&thread, NULL, work_for_ever, NULL) != 0)
        fail("can't start a thread");
    (void)printf("ready\n");
    for (;;) {
        (void)fflush(stdout);
        if (sigwait(&signals, &number) == 0)
            answer(number);
    }
}
