/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "fake.h"
#include "host/gpu/driver/devices.h"
#include "host/gpu/driver/gpu-memory.h"
#include "host/gpu/driver/mapped.h"

#define A "GPU-aaaaaaaa-0000-4000-8000-000000000001"
#define B "GPU-bbbbbbbb-0000-4000-8000-000000000002"

static char root[] = "/tmp/cuda-devices-XXXXXX";

static void file_put(const char *name, const char *text)
{
    char *path = text_format("%s/%s", root, name);
    char *slash = path;

    while ((slash = strchr(slash + 1, '/')) != NULL) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    assert_int_equal(file_write_atomic(AT_FDCWD, path, text, strlen(text)), 0);
    free(path);
}

static void from_proc(void **state)
{
    static struct cuda_gpu gpus[CUDA_GPUS_MAX];

    (void)state;
    assert_int_equal(cuda_devices_from_proc(root, gpus), 0);
    file_put("proc/driver/nvidia/gpus/0000:0a:00.0/information",
             "Model: \t\t NVIDIA H200 NVL \nIRQ:   \t\t 121\nGPU UUID: \t " A
             "\nVideo BIOS: \t 96.00\nDevice Minor: \t 3\n");
    file_put("proc/driver/nvidia/gpus/0000:0b:00.0/numa_status", "nothing of that");
    assert_int_equal(cuda_devices_from_proc(root, gpus), 1);
    assert_string_equal(gpus[0].uuid, A);
    assert_string_equal(gpus[0].name, "NVIDIA H200 NVL");
    assert_int_equal(gpus[0].minor, 3);
    assert_int_equal(gpus[0].mig, -1);
}

static void link_put(int number, const char *target)
{
    char *path = text_format("%s/77/fd/%d", root, number);

    assert_int_equal(symlink(target, path), 0);
    free(path);
}

static void minors_of_a_process(void **state)
{
    int minors[4];

    (void)state;
    assert_int_equal(cuda_process_minors(root, 77, minors, 4), -ENOENT);
    file_put("77/fd/0", "");
    link_put(1, "/dev/nvidiactl");
    link_put(2, "/dev/nvidia-uvm");
    link_put(3, "/dev/nvidia7");
    link_put(4, "/dev/nvidia0");
    link_put(5, "/dev/nvidia7");
    link_put(6, "/home/nvidia1x");
    link_put(7, "socket:[1]");
    assert_int_equal(cuda_process_minors(root, 77, minors, 4), 2);
    assert_int_equal(minors[0], 0);
    assert_int_equal(minors[1], 7);
    assert_int_equal(cuda_process_minors("/proc", getpid(), minors, 4), 0);
}

static void machine(void **state)
{
    static struct cuda_devices devices;
    struct error error = ERROR_INIT;

    (void)state;
    fake_library("STASIS_LIBCUDA", "libcuda.so.1");
    fake_library("STASIS_LIBNVML", "libnvidia-ml.so.1");
    fake_machine("gpu " A " 1000 3 Fake H200\ngpu " B " 2000 4 Fake L4\nmig\n");
    assert_int_equal(cuda_devices_probe(&devices, &error), 0);
    assert_int_equal(devices.count, 2);
    assert_string_equal(devices.gpus[1].uuid, B);
    assert_string_equal(devices.gpus[1].name, "Fake L4");
    assert_int_equal(devices.gpus[1].memory, 2000 << 20);
    assert_int_equal(devices.gpus[1].minor, 4);
    assert_int_equal(devices.gpus[1].mig, 1);
    assert_int_equal(devices.gpus[1].persistence, 0);
    assert_string_equal(devices.driver_version, "580.0.0-fake");
    (void)setenv("STASIS_LIBNVML", "/nonexistent/libnvidia-ml.so.1", 1);
    assert_int_equal(cuda_devices_probe(&devices, &error), 0);
    assert_int_equal(devices.count, 2);
    assert_int_equal(devices.gpus[1].memory, 2000 << 20);
    (void)setenv("STASIS_LIBCUDA", "/nonexistent/libcuda.so.1", 1);
    assert_int_equal(cuda_devices_probe(&devices, &error), -ENOENT);
    assert_string_equal(error.code, "cuda-driver-missing");
    error_done(&error);
    fake_library("STASIS_LIBNVML", "libnvidia-ml.so.1");
    fake_machine("crash nvml\n");
    assert_true(cuda_devices_probe(&devices, &error) < 0);
    assert_string_equal(error.code, "cuda-worker-died");
    error_done(&error);
}

static int check_fit(const struct cuda_devices *devices, const char *map_text, uint64_t first,
                     uint64_t second, struct error *error)
{
    const struct cuda_memory_need needs[] = {{.uuid = A, .bytes = first},
                                             {.uuid = A, .bytes = second}};
    CLEANUP(cuda_device_map_done) struct cuda_device_map map = CUDA_DEVICE_MAP_INIT;

    assert_int_equal(cuda_device_map_parse(map_text, &map, error), 0);
    return cuda_memory_check(needs, 2, &map, devices, error);
}

static void memory(void **state)
{
    const uint64_t mib = 1 << 20;
    CLEANUP(free_ptr)
    char *text = text_format("gpu " A " 1000 0 Fake H200\ngpu " B " 1000 1 Fake H200\n"
                             "use " A " %d 300\nuse " A " 99999999 500\nmps-use " B " %d 1000\n",
                             (int)getpid(), (int)getpid());
    CLEANUP(free_ptr) char *self = text_format("process %d (test-cuda-devic", (int)getpid());
    static struct cuda_devices devices;
    struct error error = ERROR_INIT;

    (void)state;
    fake_library("STASIS_LIBNVML", "libnvidia-ml.so.1");
    fake_machine(text);
    assert_int_equal(cuda_devices_probe(&devices, &error), 0);
    assert_true(devices.uses_known);
    assert_int_equal(devices.use_count, 2); /* one process has ended */
    assert_true(devices.uses[1].mps);
    assert_int_equal(cuda_memory_of(&devices, getpid(), 0), 300 * mib);
    assert_int_equal(cuda_memory_of(&devices, getppid(), 0), 0);
    assert_int_equal(devices.gpus[0].memory_free, 700 * mib);
    assert_int_equal(devices.gpus[1].memory_free, 0);
    assert_int_equal(check_fit(&devices, NULL, 300 * mib, 400 * mib, &error), 0);
    assert_int_equal(check_fit(&devices, NULL, 300 * mib, 401 * mib, &error), -ENOSPC);
    assert_string_equal(error.code, "cuda-gpu-full");
    assert_non_null(strstr(error.message, self));
    assert_int_equal(check_fit(&devices, A "=" B "," B "=" A, 1, 0, &error), -ENOSPC);
    assert_non_null(strstr(error.message, B));
    /* Nobody tells how much is free: the driver will see. */
    devices.uses_known = false;
    assert_int_equal(check_fit(&devices, NULL, 800 * mib, 0, &error), 0);
    error_done(&error);
}

static void no_cuda_here(void **state)
{
    (void)state;
    assert_false(process_maps_libcuda(getpid()));
    assert_false(process_maps_libcuda(0x7ffffff));
}

static void device_file(const char *directory, int number)
{
    CLEANUP(free_ptr) char *path = text_format("%s/nvidia%d", directory, number);

    assert_int_equal(mknod(path, S_IFCHR | 0600, makedev(1, 3)), 0); /* /dev/null */
}

/* The last test, because the process loses its /dev. */
static void gpus_of_a_container(void **state)
{
    struct cuda_devices devices = {
        .count = 4,
        .gpus = {{.minor = 0, .unreachable = 0xe},
                 {.minor = 1, .unreachable = 0x5, .nvlinks = 0x8},
                 {.minor = 2},
                 {.uuid = B, .minor = 3, .nvlinks = 0x3}},
        .use_count = 3,
        .uses = {{.pid = 1, .gpu = 3}, {.pid = 2, .gpu = 0}, {.pid = 3, .gpu = 1}}};
    int directory = open(root, O_PATH | O_DIRECTORY | O_CLOEXEC);

    (void)state;
    if (geteuid() != 0 || unshare(CLONE_NEWNS) < 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
        mount("none", "/dev", "tmpfs", 0, NULL) < 0) {
        print_message("needs the right to mount\n");
        skip();
    }
    cuda_devices_limit(&devices, directory, NULL);
    assert_int_equal(devices.count, 4); /* here are no device files, so nothing is known */
    for (int i = 0; i < 4; i++)
        device_file("/dev", i);
    device_file(root, 1);
    device_file(root, 3);
    cuda_devices_limit(&devices, directory, "all");
    assert_int_equal(devices.count, 2);
    assert_int_equal(devices.gpus[0].minor, 1);
    assert_int_equal(devices.gpus[0].nvlinks, 2);
    assert_int_equal(devices.gpus[0].unreachable, 0);
    assert_int_equal(devices.gpus[1].minor, 3);
    assert_int_equal(devices.gpus[1].nvlinks, 1);
    assert_int_equal(devices.use_count, 2);
    assert_int_equal(devices.uses[0].gpu, 1);
    assert_int_equal(devices.uses[1].gpu, 0);
    cuda_devices_limit(&devices, directory, A "," B);
    assert_int_equal(devices.count, 2); /* names one that is not here */
    cuda_devices_limit(&devices, directory, B);
    assert_int_equal(devices.count, 1);
    assert_string_equal(devices.gpus[0].uuid, B);
    cuda_devices_limit(&devices, directory, "0");
    assert_int_equal(devices.count, 1);
    (void)close(directory);
}

static int set_up(void **state)
{
    (void)state;
    return mkdtemp(root) ? 0 : -1;
}

static int tear_down(void **state)
{
    (void)fake_machine_remove(state);
    return directory_remove_all(AT_FDCWD, root);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(from_proc),    cmocka_unit_test(minors_of_a_process),
        cmocka_unit_test(machine),      cmocka_unit_test(memory),
        cmocka_unit_test(no_cuda_here), cmocka_unit_test(gpus_of_a_container),
    };

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
