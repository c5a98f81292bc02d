/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/rights.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "base/proc/privileges.h"
#include "programs/snapshotctl/service.h"

enum { STATUS_MAXIMUM = 1 << 20, NAMES_MAXIMUM = 4096 };

/* Options of systemd.exec(5), as patterns for the lines of `systemctl show`. */
static const char *const restricting_options[] = {
    "User=*", "DynamicUser=yes", "PrivateUsers=*", "SecureBits=*", "ProcSubset=pid",
    /* systemd implements these with seccomp filters. */
    "LockPersonality=*", "MemoryDenyWriteExecute=*", "PrivateDevices=*", "ProtectClock=*",
    "ProtectHostname=*", "ProtectKernelLogs=*", "ProtectKernelModules=*", "ProtectKernelTunables=*",
    "RestrictAddressFamilies=*", "RestrictNamespaces=*", "RestrictRealtime=*", "RestrictSUIDSGID=*",
    "SystemCallArchitectures=*", "SystemCallFilter=*", "SystemCallLog=*", NULL};
static const char *const read_only_options[] = {"ProtectSystem=strict",  "ProtectHome=*",
                                                "ReadOnlyPaths=*",       "InaccessiblePaths=*",
                                                "TemporaryFileSystem=*", NULL};
static const char *const network_options[] = {"IPAddressDeny=*", NULL};
static const char *const unused_options[] = {"*=", "*=no", "*=0", "*=~", "User=root", NULL};

int rights_check_root(struct error *error)
{
    if (geteuid() != 0)
        return error_set(error, "not-root", EPERM, "Snapshots need root");
    if (prctl(PR_CAPBSET_READ, (unsigned long)CAP_SYS_ADMIN) == 0)
        return error_set(error, "not-root", EPERM, "Snapshots need the capability SYS_ADMIN");
    return 0;
}

static char *find_missing_capabilities(void)
{
    CLEANUP(free_ptr) char *status = NULL;

    return file_read(AT_FDCWD, "/proc/self/status", STATUS_MAXIMUM, &status, NULL) < 0
               ? text_copy("")
               : privileges_missing(status);
}

/* The kernel drops the packets of a TCP connection silently, but refuses a datagram. */
bool rights_forbid_loopback(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    CLEANUP(close_fd) int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    return fd >= 0 && bind(fd, (struct sockaddr *)&address, length) == 0 &&
           getsockname(fd, (struct sockaddr *)&address, &length) == 0 &&
           sendto(fd, "", 1, 0, (struct sockaddr *)&address, length) < 0 && errno == EPERM;
}

int rights_check_restrictions(bool has_port, struct error *error)
{
    CLEANUP(free_ptr) char *missing = find_missing_capabilities();

    /* CRIU has to suspend the filters of the workload, which inherits this one. The kernel allows
     * that only to a process without a filter. */
    if (prctl(PR_GET_SECCOMP) > 0)
        return error_set(error, "seccomp", EPERM, "A seccomp filter applies to snapshotctl");
    if (*missing)
        return error_set(error, "capability-missing", EPERM, "Snapshots need the capabilities %s",
                         missing);
    if (access("/proc/sys", F_OK) < 0)
        return error_set(error, "not-root", EPERM, "Snapshots need /proc/sys");
    if (has_port && rights_forbid_loopback())
        return error_set(error, "source-no-probe", EPERM, "Can't ask the program at 127.0.0.1: %s",
                         strerror(EPERM));
    return 0;
}

/* `line` lists what the unit keeps, such as "CapabilityBoundingSet=cap_chown cap_kill". That list
 * also lacks what ProtectClock= removes. */
static bool drops_needed_capability(const char *line, bool protects_clock)
{
    CLEANUP(free_ptr) char *needed = privileges_missing(""); /* an empty status lacks them all */

    if (!text_starts_with(line, "CapabilityBoundingSet="))
        return false;
    for (char *rest = needed, *name; (name = strsep(&rest, " "));) {
        if (!strcasestr(line, name) && !(protects_clock && text_equal(name, "SYS_TIME")))
            return true;
    }
    return false;
}

/* Returns "A=, B=", or NULL if the unit has none of them. */
static char *list_unit_options(const char *unit, const char *const *options)
{
    CLEANUP(free_ptr) char *properties = service_show(unit);
    const bool protects_clock = properties && strstr(properties, "\nProtectClock=yes");
    struct buffer names = BUFFER_INIT(NAMES_MAXIMUM);

    for (char *rest = properties, *line; rest && (line = strsep(&rest, "\n"));) {
        if ((pattern_matches_any(line, options) && !pattern_matches_any(line, unused_options)) ||
            (options == restricting_options && drops_needed_capability(line, protects_clock)))
            (void)buffer_printf(&names, "%s%.*s=", names.length ? ", " : "",
                                (int)strcspn(line, "="), line);
    }
    return names.data;
}

/* By the text, because an error that has come from CRIU or from another process has no number. */
static bool error_mentions(const struct error *error, int number)
{
    return error->code && strstr(error->message, strerror(number));
}

/* The innermost failure, which names the path. */
static const char *last_failure_in(const char *message)
{
    for (const char *next; (next = strstr(message + 1, "Can't "));)
        message = next;
    return message;
}

/* Returns the options that can cause an error, or NULL. */
static const char *const *suspected_options(const struct error *reason)
{
    static const char *const codes[] = {"not-root", "seccomp", "capability-missing",
                                        "namespace-setup", NULL};

    if (error_mentions(reason, EROFS))
        return read_only_options;
    if (error_mentions(reason, EPERM))
        return error_is(reason, "source-no-probe") ? network_options : restricting_options;
    return error_is_one_of(reason, codes) ? restricting_options : NULL;
}

bool rights_name_unit_options(struct error *reason)
{
    static const char *const own_codes[] = {"seccomp", "capability-missing", "source-no-probe",
                                            NULL};
    const char *const *options = suspected_options(reason);
    CLEANUP(free_ptr) char *unit = options ? service_of_self() : NULL;
    CLEANUP(free_ptr) char *names = unit ? list_unit_options(unit, options) : NULL;
    CLEANUP(free_ptr) char *failure = names ? text_copy(last_failure_in(reason->message)) : NULL;

    if (!names)
        return false;
    if (options == read_only_options)
        (void)error_set(reason, "storage", 0, "%s has %s, so Stasis can't write (%s)", unit, names,
                        failure);
    else if (error_is_one_of(reason, own_codes))
        (void)error_set(reason, reason->code, 0, "%s has %s, so snapshots can't work. %s", unit,
                        names, failure);
    else
        (void)error_set(reason, "not-root", 0, "%s has %s, so snapshots can't work", unit, names);
    return true;
}
