/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/auto/node-class.h"

#include <fcntl.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/processor.h"
#include "host/gpu/driver/devices.h"

enum { CPUINFO_MAXIMUM = 16 << 20 };

/* The agent's own affinity and limits say nothing about those of other containers. */
static unsigned count_listed_processors(const char *information)
{
    unsigned count = information && text_starts_with(information, "processor\t");

    for (const char *at = information; at && (at = strstr(at, "\nprocessor\t")); at++)
        count++;
    return count;
}

struct node_class node_class_read(const char *root, const char *driver)
{
    CLEANUP(free_ptr) struct cuda_gpu *gpus = allocate(CUDA_GPUS_MAX * sizeof *gpus);
    CLEANUP(free_ptr) char *path = text_format("%s/proc/cpuinfo", root);
    CLEANUP(free_ptr) char *information = NULL, *features = NULL;
    size_t count = cuda_devices_from_proc(root, gpus);
    const char *models[CUDA_GPUS_MAX];
    struct utsname system = {0};
    struct node_class class;

    (void)uname(&system);
    (void)file_read(AT_FDCWD, path, CPUINFO_MAXIMUM, &information, NULL);
    features = processor_parse_features(information);
    for (size_t i = 0; i < count; i++)
        models[i] = gpus[i].name;
    class = node_class_of(&(struct node_facts){.architecture = system.machine,
                                               .features = features,
                                               .page_size = sysconf(_SC_PAGESIZE),
                                               .driver = driver,
                                               .models = models,
                                               .model_count = count});
    class.processors = count_listed_processors(information);
    return class;
}
