/* SPDX-License-Identifier: Apache-2.0 */
/* Checks devices. CRIU supports the memory devices (null, zero, random, …), terminals and tun.
 * Other devices have state that only their driver knows. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "base/proc/terminals.h"
#include "operations/capture/preflight/inspection.h"

/* Documentation/admin-guide/devices.txt of the kernel */
enum {
    MAJOR_MEMORY = 1,
    MAJOR_CONSOLE = 4,
    MAJOR_TERMINAL = 5,
    MAJOR_MISC = 10,
    MINOR_TUN = 200,
    MINOR_FIRST_SERIAL = 64,
};

enum { VECTOR_MAXIMUM = 4096 }; /* bytes; see getauxval(3) */

enum device_class { DEVICE_PLAIN, DEVICE_NVIDIA, DEVICE_GDRCOPY, DEVICE_INFINIBAND };

static enum device_class classify_device(const char *driver, const char *path)
{
    if ((driver && text_starts_with(driver, "nvidia")) || text_starts_with(path, "/dev/nvidia"))
        return DEVICE_NVIDIA;
    if ((driver && text_starts_with(driver, "gdrdrv")) || text_starts_with(path, "/dev/gdrdrv"))
        return DEVICE_GDRCOPY;
    if ((driver && text_starts_with(driver, "infiniband")) ||
        text_starts_with(path, "/dev/infiniband/"))
        return DEVICE_INFINIBAND;
    return DEVICE_PLAIN;
}

/*
 * Whether a process is a child of one with CUDA state, and has executed no program since. fork(2)
 * copies the auxiliary vector with its random addresses, and execve(2) makes a new one.
 */
static bool was_forked_from_cuda(const struct inspection *inspection,
                                 const struct inspected *inspected)
{
    CLEANUP(free_ptr) char *own = NULL;
    size_t length;

    if (file_read(inspected->directory, "auxv", VECTOR_MAXIMUM, &own, &length) < 0 || length == 0)
        return false;
    FOR_EACH_PROCESS (other, inspection) {
        CLEANUP(free_ptr) char *its = NULL;
        size_t its_length;

        if (inspection_has_cuda(inspection, other->process->pid) &&
            file_read(other->directory, "auxv", VECTOR_MAXIMUM, &its, &its_length) == 0 &&
            its_length == length && memcmp(own, its, length) == 0)
            return true;
    }
    return false;
}

static void report_nvidia_device(struct inspection *inspection, const struct inspected *inspected,
                                 const char *where, const char *path)
{
    const struct process *process = inspected->process;

    if (inspection_has_cuda(inspection, process->pid))
        return; /* the driver releases it for the checkpoint */
    if (was_forked_from_cuda(inspection, inspected))
        finding_add(inspection, "nvidia-inherited", PREFLIGHT_WARN, process, NULL,
                    "%s is %s, which its parent had open for CUDA", where, path);
    else if (!process_is_ending(process->pid)) /* such a process has no memory to compare */
        finding_add(inspection, "nvidia-without-cuda", PREFLIGHT_REFUSE, process,
                    text_copy(strstr(process->comm, "gpu_stat") ? "the GPU monitor of wandb"
                                                                : "probably a user of NVML"),
                    "%s is %s, but the process has no CUDA state", where, path);
}

/* `where` is "descriptor 3" or "a memory mapping". */
static void report_device(struct inspection *inspection, const struct inspected *inspected,
                          const char *where, const char *path, dev_t device)
{
    CLEANUP(free_ptr) char *driver = device_driver_name(major(device));

    switch (classify_device(driver, path)) {
    case DEVICE_NVIDIA:
        report_nvidia_device(inspection, inspected, where, path);
        break;
    case DEVICE_GDRCOPY:
        finding_add(inspection, "gdrcopy-device", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is %s", where, path);
        break;
    case DEVICE_INFINIBAND:
        finding_add(inspection, "infiniband-device", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is %s", where, path);
        break;
    default:
        finding_add(inspection, "character-device", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "%s is the device %s (%u:%u, driver %s)", where, path, major(device),
                    minor(device), driver ? driver : "unknown");
        break;
    }
}

static bool is_tun(dev_t device)
{
    return major(device) == MAJOR_MISC && minor(device) == MINOR_TUN;
}

static void check_character_device(struct inspection *inspection, const struct inspected *inspected,
                                   const struct descriptor *descriptor)
{
    char where[48];

    if (major(descriptor->device_number) == MAJOR_MEMORY)
        return;
    if (is_tun(descriptor->device_number)) {
        if (!(inspection->own_kinds & (1U << NAMESPACE_NETWORK)))
            finding_add(inspection, "tun-device", PREFLIGHT_REFUSE, inspected->process, NULL,
                        "descriptor %d is %s, and the tree has no network namespace of its own",
                        descriptor->fd, descriptor->target);
        return;
    }
    (void)snprintf(where, sizeof where, "descriptor %d", descriptor->fd);
    report_device(inspection, inspected, where, descriptor->target, descriptor->device_number);
}

/* CRIU supports the consoles tty1 to tty63, /dev/tty, /dev/console, ptmx and pseudo terminals. */
static void check_terminal(struct inspection *inspection, const struct inspected *inspected,
                           const struct descriptor *descriptor)
{
    unsigned high = major(descriptor->device_number), low = minor(descriptor->device_number);

    if (high == MAJOR_TERMINAL || pseudo_terminal_number(descriptor->device_number) >= 0 ||
        (high == MAJOR_CONSOLE && low > 0 && low < MINOR_FIRST_SERIAL))
        return;
    finding_add(inspection, "character-device",
                high == MAJOR_CONSOLE ? PREFLIGHT_REFUSE : PREFLIGHT_WARN, inspected->process, NULL,
                "descriptor %d is the terminal %s (%u:%u), which belongs to hardware",
                descriptor->fd, descriptor->target, high, low);
}

void check_devices(struct inspection *inspection)
{
    FOR_EACH_PROCESS (inspected, inspection) {
        FOR_EACH_DESCRIPTOR (descriptor, inspected) {
            if (descriptor->kind == DESCRIPTOR_CHARACTER_DEVICE)
                check_character_device(inspection, inspected, descriptor);
            else if (descriptor->kind == DESCRIPTOR_TERMINAL)
                check_terminal(inspection, inspected, descriptor);
            else if (descriptor->kind == DESCRIPTOR_BLOCK_DEVICE)
                finding_add(inspection, "block-device", PREFLIGHT_REFUSE, inspected->process, NULL,
                            "descriptor %d is the block device %s", descriptor->fd,
                            descriptor->target);
        }
    }
}

static bool was_device_reported(const struct inspected *inspected, size_t index)
{
    const struct mapping *mapping = &inspected->mappings.mappings[index];

    for (size_t i = index; i-- > 0;) {
        if (inspected->mappings.mappings[i].kind == mapping->kind &&
            text_equal(inspected->mappings.mappings[i].name, mapping->name))
            return true;
    }
    return false;
}

static void check_device_mapping(struct inspection *inspection, const struct inspected *inspected,
                                 size_t index)
{
    const struct mapping *mapping = &inspected->mappings.mappings[index];
    dev_t device = mapping_device_number(inspected->directory, mapping);

    /* 0: not a device, or unmapped meanwhile. /dev/zero is plain memory. */
    if (device == 0 || major(device) == MAJOR_MEMORY || was_device_reported(inspected, index))
        return;
    report_device(inspection, inspected, "a memory mapping", mapping->name, device);
}

void check_mappings(struct inspection *inspection)
{
    bool shared_ipc = !(inspection->own_kinds & (1U << NAMESPACE_IPC));

    FOR_EACH_PROCESS (inspected, inspection) {
        for (size_t j = 0; j < inspected->mappings.count; j++) {
            const struct mapping *mapping = &inspected->mappings.mappings[j];

            if (mapping->kind == MAPPING_DEVICE)
                check_device_mapping(inspection, inspected, j);
            else if (mapping->kind == MAPPING_ANON_INODE ||
                     text_starts_with(mapping->name, "/secretmem"))
                refuse_kernel_object(inspection, inspected, mapping->name, "a memory mapping");
            else if (mapping->kind == MAPPING_SYSV && shared_ipc)
                finding_add(inspection, "sysv-shared-memory", PREFLIGHT_REFUSE, inspected->process,
                            NULL,
                            "it has System V shared memory %llu attached, in an IPC "
                            "namespace that is not the tree's own",
                            (unsigned long long)mapping->inode);
        }
    }
}
