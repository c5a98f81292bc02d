/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The driver inside a process that uses CUDA: devices, the gate that calls pass, and the restore
 * thread. While the process is not checkpointed it holds a descriptor that CRIU can't save.
 */
#include "process.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

struct fake_mailbox fake_cuda_mailbox;

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t state_changed = PTHREAD_COND_INITIALIZER;
static unsigned calls_in_flight;
static bool locking; /* new calls wait, those that run may end */
static bool lost;    /* after an illegal access */
/* the machine as cuInit saw it, with the UUIDs of where its devices are now */
static struct fake_gpu devices[FAKE_GPUS_MAX];
static size_t device_count;
static bool initialized, forked;
static int card = -1, second_card = -1; /* the descriptors that can't be saved */

/* --- the gate: while not running, calls wait --- */

int fake_call_begin(void)
{
    int result;

    (void)pthread_mutex_lock(&mutex);
    while (locking || fake_cuda_mailbox.state != STASIS_CU_PROCESS_STATE_RUNNING)
        (void)pthread_cond_wait(&state_changed, &mutex);
    calls_in_flight++;
    result = lost ? CU_ILLEGAL_ADDRESS : STASIS_CU_SUCCESS;
    (void)pthread_mutex_unlock(&mutex);
    return initialized ? result : STASIS_CU_ERROR_NOT_INITIALIZED;
}

int fake_call_end(int result)
{
    (void)pthread_mutex_lock(&mutex);
    calls_in_flight--;
    (void)pthread_mutex_unlock(&mutex);
    return result;
}

void fake_context_lose(void)
{
    (void)pthread_mutex_lock(&mutex);
    lost = true;
    (void)pthread_mutex_unlock(&mutex);
}

bool fake_context_lost(void)
{
    return __atomic_load_n(&lost, __ATOMIC_SEQ_CST);
}

static void locking_set(bool value)
{
    (void)pthread_mutex_lock(&mutex);
    locking = value;
    (void)pthread_cond_broadcast(&state_changed);
    (void)pthread_mutex_unlock(&mutex);
}

static void state_set(int state)
{
    (void)pthread_mutex_lock(&mutex);
    fake_cuda_mailbox.state = state;
    (void)pthread_cond_broadcast(&state_changed);
    (void)pthread_mutex_unlock(&mutex);
}

/* --- the card --- */

static bool card_open(void)
{
    static struct timespec first;
    struct fake_config config;
    char name[80];

    if (card >= 0)
        return true;
    fake_config_read(&config);
    if (config.card[0]) {
        card = open(config.card, O_RDWR | O_CLOEXEC);
        if (card >= 0 && config.second_card[0])
            second_card = open(config.second_card, O_RDWR | O_CLOEXEC);
        return card >= 0;
    }
    if (first.tv_sec == 0)
        (void)clock_gettime(CLOCK_MONOTONIC, &first);
    /* A device that CRIU can't save (fuse), under a name that looks like the vendor's; where nodes
     * can't be made, one that is there, or something else that it can't save. The name is the same
     * each time, and no process in another pid namespace has it. */
    (void)snprintf(name, sizeof name, "/dev/nvidia-stand-in-%d-%lld%09ld", (int)getpid(),
                   (long long)first.tv_sec, first.tv_nsec);
    if (mknod(name, S_IFCHR | 0600, makedev(10, 229)) == 0)
        card = open(name, O_RDWR | O_CLOEXEC);
    (void)unlink(name);
    if (card < 0)
        card = open("/dev/nvidia-stand-in", O_RDWR | O_CLOEXEC);
    if (card < 0)
        card = (int)syscall(SYS_userfaultfd, O_CLOEXEC | O_NONBLOCK | UFFD_USER_MODE_ONLY);
    return card >= 0;
}

size_t fake_device_count(void)
{
    return device_count;
}

const struct fake_gpu *fake_device(int device)
{
    return &devices[device];
}

/* Does the program hold descriptors of device memory? With the real driver those are devices, which
 * CRIU can't save; here CRIU could, so the card stays open as long as they do. */
static bool memory_descriptors_open(void)
{
    DIR *directory = opendir("/proc/self/fd");
    const struct dirent *entry;
    bool open_count = false;

    while (directory && !open_count && (entry = readdir(directory)) != NULL) {
        char target[64] = "";

        open_count = readlinkat(dirfd(directory), entry->d_name, target, sizeof target - 1) > 0 &&
                     strncmp(target, "/memfd:fake-nvidia", strlen("/memfd:fake-nvidia")) == 0;
    }
    if (directory)
        (void)closedir(directory);
    return open_count;
}

static void card_close(void)
{
    if (card >= 0 && !memory_descriptors_open()) {
        (void)close(card);
        if (second_card >= 0)
            (void)close(second_card);
        card = second_card = -1;
    }
}

/* --- what the restore thread does --- */

static bool process_idle(void)
{
    bool calls;

    (void)pthread_mutex_lock(&mutex);
    calls = calls_in_flight > 0;
    (void)pthread_mutex_unlock(&mutex);
    return !calls && fake_streams_idle();
}

int fake_device_lock(unsigned timeout_msec)
{
    struct timespec pause = {.tv_nsec = 1000000};
    struct fake_config config;

    if (fake_cuda_mailbox.state != STASIS_CU_PROCESS_STATE_RUNNING)
        return STASIS_CU_ERROR_ILLEGAL_STATE;
    locking_set(true);
    for (unsigned waited = 0;; waited++) {
        fake_config_read(&config);
        if (!config.busy && process_idle()) {
            state_set(STASIS_CU_PROCESS_STATE_LOCKED);
            locking_set(false);
            return STASIS_CU_SUCCESS;
        }
        if (timeout_msec && waited >= timeout_msec) {
            locking_set(false);
            return STASIS_CU_ERROR_NOT_READY;
        }
        (void)nanosleep(&pause, NULL);
    }
}

static int memory_leave(bool staged)
{
    int result = fake_memory_checkpoint(staged);

    if (result != STASIS_CU_SUCCESS)
        return result;
    card_close();
    state_set(STASIS_CU_PROCESS_STATE_CHECKPOINTED);
    return STASIS_CU_SUCCESS;
}

int fake_device_checkpoint(const struct fake_request *request)
{
    int result;

    if (fake_cuda_mailbox.state != STASIS_CU_PROCESS_STATE_LOCKED)
        return STASIS_CU_ERROR_ILLEGAL_STATE;
    if (lost)
        return CU_ILLEGAL_ADDRESS;
    if (!request->mapped)
        return memory_leave(true);
    result = fake_storage_contexts(request);
    if (result == STASIS_CU_SUCCESS)
        result = fake_storage_open(true);
    if (result == STASIS_CU_SUCCESS)
        state_set(STASIS_CU_PROCESS_STATE_CHECKPOINTING);
    return result;
}

/* Whoever has the memory mapped is done with it. */
static int operation_complete(void)
{
    if (fake_cuda_mailbox.state == STASIS_CU_PROCESS_STATE_CHECKPOINTING) {
        fake_storage_close(false);
        return memory_leave(false);
    }
    if (fake_cuda_mailbox.state != STASIS_CU_PROCESS_STATE_RESTORING)
        return STASIS_CU_ERROR_ILLEGAL_STATE;
    fake_storage_close(true);
    state_set(STASIS_CU_PROCESS_STATE_LOCKED);
    return STASIS_CU_SUCCESS;
}

static const struct fake_gpu *gpu_present(const struct fake_config *config,
                                          const struct stasis_cu_uuid *uuid)
{
    for (size_t i = 0; i < config->gpu_count; i++) {
        if (memcmp(&config->gpus[i].uuid, uuid, sizeof *uuid) == 0)
            return &config->gpus[i];
    }
    return NULL;
}

/* Where device `index` goes. */
static int device_target(const struct fake_config *config, const struct fake_request *request,
                         size_t index, struct fake_gpu *ret_gpu)
{
    const struct stasis_cu_uuid *wanted = &devices[index].uuid;
    const struct fake_gpu *gpu;
    bool named = request->pair_count == 0;
    uint64_t used;

    for (size_t i = 0; i < request->pair_count && !named; i++) {
        if (memcmp(&request->pairs[i].old_uuid, wanted, sizeof *wanted) == 0) {
            wanted = &request->pairs[i].new_uuid;
            named = true;
        }
    }
    if (!named)
        return STASIS_CU_ERROR_INVALID_VALUE;
    gpu = gpu_present(config, wanted);
    if (!gpu)
        return STASIS_CU_ERROR_INVALID_DEVICE;
    if (strcmp(gpu->name, devices[index].name) != 0)
        return STASIS_CU_ERROR_NOT_SUPPORTED;
    used = fake_memory_used((int)index);
    if (used > 0 && gpu->memory < used + request->taken[gpu - config->gpus])
        return STASIS_CU_ERROR_OUT_OF_MEMORY;
    *ret_gpu = *gpu;
    return STASIS_CU_SUCCESS;
}

int fake_device_restore(const struct fake_request *request)
{
    struct fake_gpu targets[FAKE_GPUS_MAX], before[FAKE_GPUS_MAX];
    struct fake_config config;
    static bool out_of_memory;
    int result;

    if (fake_cuda_mailbox.state != STASIS_CU_PROCESS_STATE_CHECKPOINTED)
        return STASIS_CU_ERROR_ILLEGAL_STATE;
    /* The driver does not get over that, whatever becomes free. */
    if (out_of_memory)
        return STASIS_CU_ERROR_OPERATING_SYSTEM;
    fake_config_read(&config);
    for (size_t i = 0; i < device_count; i++) {
        result = device_target(&config, request, i, &targets[i]);
        out_of_memory = result == STASIS_CU_ERROR_OUT_OF_MEMORY;
        if (result != STASIS_CU_SUCCESS)
            return result;
    }
    memcpy(before, devices, sizeof devices);
    memcpy(devices, targets, sizeof devices);
    result = request->mapped ? fake_storage_contexts(request) : STASIS_CU_SUCCESS;
    if (result != STASIS_CU_SUCCESS) {
        memcpy(devices, before, sizeof devices);
        return result;
    }
    (void)card_open();
    result = fake_memory_restore(!request->mapped);
    if (result == STASIS_CU_SUCCESS && request->mapped)
        result = fake_storage_open(false);
    if (result != STASIS_CU_SUCCESS)
        return result;
    state_set(request->mapped ? STASIS_CU_PROCESS_STATE_RESTORING : STASIS_CU_PROCESS_STATE_LOCKED);
    return STASIS_CU_SUCCESS;
}

static int request_serve(const struct fake_request *request)
{
    if (request->fail_result) {
        state_set(STASIS_CU_PROCESS_STATE_FAILED);
        return (int)request->fail_result;
    }
    switch (request->command) {
    case FAKE_LOCK:
        return fake_device_lock(request->timeout_msec);
    case FAKE_CHECKPOINT:
        return fake_device_checkpoint(request);
    case FAKE_RESTORE:
        return fake_device_restore(request);
    case FAKE_COMPLETE:
        return operation_complete();
    case FAKE_UNLOCK:
        if (fake_cuda_mailbox.state != STASIS_CU_PROCESS_STATE_LOCKED)
            return STASIS_CU_ERROR_ILLEGAL_STATE;
        state_set(STASIS_CU_PROCESS_STATE_RUNNING);
        return STASIS_CU_SUCCESS;
    default:
        return STASIS_CU_ERROR_INVALID_VALUE;
    }
}

static void *restore_thread(void *context)
{
    struct timespec pause = {.tv_nsec = 1000000};

    (void)context;
    __atomic_store_n(&fake_cuda_mailbox.restore_tid, (int32_t)gettid(), __ATOMIC_SEQ_CST);
    for (;;) {
        uint32_t number = __atomic_load_n(&fake_cuda_mailbox.request_number, __ATOMIC_SEQ_CST);

        if (fake_cuda_mailbox.state == STASIS_CU_PROCESS_STATE_CHECKPOINTED)
            card_close();
        if (number == fake_cuda_mailbox.reply_number) {
            (void)nanosleep(&pause, NULL);
            continue;
        }
        fake_cuda_mailbox.result = request_serve(&fake_cuda_mailbox.request);
        __atomic_store_n(&fake_cuda_mailbox.reply_number, number, __ATOMIC_SEQ_CST);
    }
    return NULL;
}

/* --- the interface, inside the process --- */

void fake_caller_initialized(void);

/* The descriptor is inherited, the restore thread is not: nothing works in the child. */
static void forked_child(void)
{
    mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    fake_memory_forked();
    fake_stream_forked();
    fake_context_forked();
    fake_kernel_forked();
    state_changed = (pthread_cond_t)PTHREAD_COND_INITIALIZER;
    locking = false;
    fake_cuda_mailbox.magic = 0;
    fake_cuda_mailbox.state = STASIS_CU_PROCESS_STATE_RUNNING;
    device_count = 0;
    initialized = false;
    forked = true;
}

/* Signals are the business of the other threads; one is left open, so that tests see whether the
 * mask survives. */
static void restore_thread_start(void)
{
    sigset_t blocked, before;
    pthread_t thread;

    (void)sigfillset(&blocked);
    (void)sigdelset(&blocked, SIGURG);
    (void)pthread_sigmask(SIG_SETMASK, &blocked, &before);
    if (pthread_create(&thread, NULL, restore_thread, NULL) == 0)
        (void)pthread_detach(thread);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    while (__atomic_load_n(&fake_cuda_mailbox.restore_tid, __ATOMIC_SEQ_CST) == 0)
        (void)usleep(100);
}

/* Those that CUDA_VISIBLE_DEVICES lists by numbers or UUIDs, in its order. Without it, all. */
static void devices_choose(struct fake_config *config)
{
    const char *list = getenv("CUDA_VISIBLE_DEVICES");
    char *end;

    if (!list) {
        memcpy(devices, config->gpus, sizeof devices);
        device_count = config->gpu_count;
        return;
    }
    for (device_count = 0; device_count < FAKE_GPUS_MAX; list = end + 1) {
        const struct fake_gpu *named = fake_gpu_named(config, list);
        unsigned long number = strtoul(list, &end, 10);

        if (named) {
            number = (unsigned long)(named - config->gpus);
            end += strcspn(end, ",");
        }
        if (end == list || number >= config->gpu_count)
            return;
        devices[device_count++] = config->gpus[number];
        if (*end != ',')
            return;
    }
}

/* As NVIDIA's guide to MIG has it: the first instance, which has a UUID of its own, hides the rest.
 */
static void devices_prefer_instance(void)
{
    for (size_t i = 0; i < device_count; i++) {
        if (!devices[i].divided)
            continue;
        devices[0] = devices[i];
        devices[0].uuid.bytes[0] ^= 0xff;
        device_count = 1;
    }
}

stasis_cu_result cuInit(unsigned flags)
{
    struct fake_config config;
    int result = fake_rules_obey("init", getpid(), NULL);

    if (flags != 0)
        return STASIS_CU_ERROR_INVALID_VALUE;
    if (result != 0)
        return result;
    if (forked)
        return STASIS_CU_ERROR_NOT_INITIALIZED;
    fake_config_read(&config);
    (void)pthread_mutex_lock(&mutex);
    if (!initialized && card_open()) {
        devices_choose(&config);
        devices_prefer_instance();
        fake_cuda_mailbox.pid = getpid();
        (void)pthread_atfork(NULL, NULL, forked_child);
        restore_thread_start();
        fake_caller_initialized();
        fake_cuda_mailbox.magic = FAKE_MAILBOX_MAGIC;
        initialized = true;
    }
    (void)pthread_mutex_unlock(&mutex);
    return initialized ? STASIS_CU_SUCCESS : STASIS_CU_ERROR_OPERATING_SYSTEM;
}

stasis_cu_result cuDeviceGetCount(int *count)
{
    if (!initialized)
        return STASIS_CU_ERROR_NOT_INITIALIZED;
    *count = (int)device_count;
    return STASIS_CU_SUCCESS;
}

static int device_check(int device)
{
    if (!initialized)
        return STASIS_CU_ERROR_NOT_INITIALIZED;
    return device >= 0 && (size_t)device < device_count ? STASIS_CU_SUCCESS
                                                        : STASIS_CU_ERROR_INVALID_DEVICE;
}

stasis_cu_result cuDeviceGet(stasis_cu_device *device, int ordinal)
{
    int result = device_check(ordinal);

    if (result == STASIS_CU_SUCCESS)
        *device = ordinal;
    return result;
}

stasis_cu_result cuDeviceGetName(char *name, int length, stasis_cu_device device)
{
    int result = device_check(device);

    if (result == STASIS_CU_SUCCESS)
        (void)snprintf(name, (size_t)length, "%s", devices[device].name);
    return result;
}

stasis_cu_result cuDeviceGetUuid(struct stasis_cu_uuid *uuid, stasis_cu_device device)
{
    int result = device_check(device);

    if (result == STASIS_CU_SUCCESS)
        *uuid = devices[device].uuid;
    return result;
}

stasis_cu_result cuDeviceGetUuid_v2(struct stasis_cu_uuid *uuid, stasis_cu_device device)
{
    return cuDeviceGetUuid(uuid, device);
}

stasis_cu_result cuDeviceTotalMem_v2(size_t *bytes, stasis_cu_device device)
{
    int result = device_check(device);

    if (result == STASIS_CU_SUCCESS)
        *bytes = devices[device].memory;
    return result;
}

int cuDeviceGetPCIBusId(char *text, int length, int device)
{
    int result = device_check(device);

    if (result == STASIS_CU_SUCCESS)
        (void)snprintf(text, (size_t)length, "0000:%02x:00.0", (unsigned)devices[device].minor + 1);
    return result;
}

/* CUdevice_attribute: what a program asks before it uses virtual memory management, or plans its
 * kernels. */
int cuDeviceGetAttribute(int *value, int attribute, int device)
{
    static const struct {
        int attribute, value;
    } attributes[] = {
        {1, 1024},       /* MAX_THREADS_PER_BLOCK */
        {2, 1024},       /* MAX_BLOCK_DIM_X */
        {3, 1024},       /* MAX_BLOCK_DIM_Y */
        {4, 64},         /* MAX_BLOCK_DIM_Z */
        {5, INT32_MAX},  /* MAX_GRID_DIM_X */
        {6, 65535},      /* MAX_GRID_DIM_Y */
        {7, 65535},      /* MAX_GRID_DIM_Z */
        {8, 48 << 10},   /* MAX_SHARED_MEMORY_PER_BLOCK */
        {10, 32},        /* WARP_SIZE */
        {12, 65536},     /* MAX_REGISTERS_PER_BLOCK */
        {13, 1980000},   /* CLOCK_RATE */
        {16, 132},       /* MULTIPROCESSOR_COUNT */
        {19, 1},         /* CAN_MAP_HOST_MEMORY */
        {31, 1},         /* CONCURRENT_KERNELS */
        {36, 3201000},   /* MEMORY_CLOCK_RATE */
        {37, 6144},      /* GLOBAL_MEMORY_BUS_WIDTH */
        {38, 1 << 20},   /* L2_CACHE_SIZE */
        {39, 2048},      /* MAX_THREADS_PER_MULTIPROCESSOR */
        {41, 1},         /* UNIFIED_ADDRESSING */
        {75, 9},         /* COMPUTE_CAPABILITY_MAJOR */
        {76, 0},         /* COMPUTE_CAPABILITY_MINOR */
        {81, 228 << 10}, /* MAX_SHARED_MEMORY_PER_MULTIPROCESSOR */
        {82, 65536},     /* MAX_REGISTERS_PER_MULTIPROCESSOR */
        {95, 1},         /* COOPERATIVE_LAUNCH */
        {97, 227 << 10}, /* MAX_SHARED_MEMORY_PER_BLOCK_OPTIN */
        {102, 1},        /* VIRTUAL_MEMORY_MANAGEMENT_SUPPORTED */
        {103, 1},        /* HANDLE_TYPE_POSIX_FILE_DESCRIPTOR_SUPPORTED */
        {106, 32},       /* MAX_BLOCKS_PER_MULTIPROCESSOR */
        {115, 1},        /* MEMORY_POOLS_SUPPORTED */
        {120, 1},        /* CLUSTER_LAUNCH */
        {132, 1},        /* MULTICAST_SUPPORTED */
    };
    int result = device_check(device);

    if (result != STASIS_CU_SUCCESS)
        return result;
    *value = 0;
    for (size_t i = 0; i < sizeof attributes / sizeof attributes[0]; i++) {
        if (attributes[i].attribute == attribute)
            *value = attributes[i].value;
    }
    if (attribute == 33) /* PCI_BUS_ID */
        *value = devices[device].minor + 1;
    return STASIS_CU_SUCCESS;
}
