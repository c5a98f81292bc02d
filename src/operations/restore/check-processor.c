/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/processor.h"
#include "host/criu/inside/memory/amx.h"
#include "operations/restore/steps.h"

static int check_architecture(const char *recorded, struct error *error)
{
    struct utsname system;

    if (uname(&system) < 0 || text_equal(recorded, system.machine))
        return 0;
    return error_set(error, "other-architecture", ENOEXEC,
                     "The snapshot was taken on %s, this machine is %s",
                     recorded ? recorded : "an unknown processor", system.machine);
}

/* `needed` is NULL if the snapshot is older than this check. */
static int check_features(const char *needed, struct error *error)
{
    CLEANUP(free_ptr) char *information = NULL;
    CLEANUP(free_ptr) char *present = NULL;
    CLEANUP(free_ptr) char *missing = NULL;

    if (!needed || file_read(AT_FDCWD, "/proc/cpuinfo", 16 << 20, &information, NULL) < 0)
        return 0;
    present = processor_parse_features(information);
    missing = processor_find_missing(needed, present);
    if (!missing)
        return 0;
    return error_set(error, "cpu-lacks-feature", 0,
                     "The processes may use instructions that this processor lacks: %s", missing);
}

/* Returns whether the processor and the kernel support tile registers (arch_prctl(2),
 * ARCH_GET_XCOMP_SUPP). */
static bool has_amx(void)
{
    enum { GET_SUPPORTED = 0x1021, TILE_DATA = 18 };
    uint64_t mask = 0;

    return syscall(SYS_arch_prctl, GET_SUPPORTED, &mask) == 0 && mask >> TILE_DATA & 1;
}

int restore_check_processor(const struct restore *restore, struct error *error)
{
    int r = check_architecture(restore->saved->architecture, error);

    if (r == 0)
        r = check_features(restore->saved->cpu_features, error);
    /* AMX is not among the compared features. It is only needed if a process has asked for it, and
     * then the snapshot has this file. */
    if (r < 0 ||
        faccessat(snapshot_directory(restore->snapshot), "criu/" AMX_FILE, F_OK,
                  AT_SYMLINK_NOFOLLOW) < 0 ||
        has_amx())
        return r;
    return error_set(error, "cpu-lacks-feature", ENOTSUP,
                     "The processes may use tile registers (AMX), which this processor or its "
                     "kernel does not offer");
}
