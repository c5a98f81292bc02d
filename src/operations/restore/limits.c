/* SPDX-License-Identifier: Apache-2.0 */
/* Resource limits that a copy can't have. A hard limit can't be raised without CAP_SYS_RESOURCE,
 * and that of open files never beyond fs.nr_open. */
#include "host/criu/images/limits.h"

#include <inttypes.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/file-limit.h"
#include "host/state/resources.h"
#include "operations/restore/steps.h"

/* As prlimit(1) calls them. */
static const char *const limit_names[RLIM_NLIMITS] = {
    [RLIMIT_AS] = "as",
    [RLIMIT_CORE] = "core",
    [RLIMIT_CPU] = "cpu",
    [RLIMIT_DATA] = "data",
    [RLIMIT_FSIZE] = "fsize",
    [RLIMIT_LOCKS] = "locks",
    [RLIMIT_MEMLOCK] = "memlock",
    [RLIMIT_MSGQUEUE] = "msgqueue",
    [RLIMIT_NICE] = "nice",
    [RLIMIT_NOFILE] = "nofile",
    [RLIMIT_NPROC] = "nproc",
    [RLIMIT_RSS] = "rss",
    [RLIMIT_RTPRIO] = "rtprio",
    [RLIMIT_RTTIME] = "rttime",
    [RLIMIT_SIGPENDING] = "sigpending",
    [RLIMIT_STACK] = "stack",
};

/* CRIU inherits our limits. A trial also covers capabilities that a user namespace or a security
 * module makes useless. */
static rlim_t find_highest_limit(int number, bool may_raise)
{
    const __rlimit_resource_t resource = (__rlimit_resource_t)number;
    const rlim_t most = number == RLIMIT_NOFILE ? file_limit_maximum() : RLIM_INFINITY;
    struct rlimit own;

    if (getrlimit(resource, &own) < 0 || own.rlim_max >= most)
        return most;
    if (!may_raise || setrlimit(resource, &(struct rlimit){own.rlim_cur, most}) < 0)
        return own.rlim_max;
    (void)setrlimit(resource, &own);
    return most;
}

static void print_limit_value(struct buffer *text, const char *before, rlim_t value)
{
    if (value == RLIM_INFINITY)
        (void)buffer_printf(text, "%sunlimited", before);
    else
        (void)buffer_printf(text, "%s%" PRIu64, before, (uint64_t)value);
}

static void report_lowered_limits(const struct lowered_limit *lowered, struct reporter *reporter)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(4096);

    for (int i = 0; i < RLIM_NLIMITS; i++) {
        if (!resources_is_lower(lowered[i].copy.rlim_max, lowered[i].source.rlim_max))
            continue;
        (void)buffer_printf(&text, "%s%s", text.length ? ", " : "", limit_names[i]);
        print_limit_value(&text, " (source: ", lowered[i].source.rlim_cur);
        print_limit_value(&text, ":", lowered[i].source.rlim_max);
        print_limit_value(&text, ", copy: ", lowered[i].copy.rlim_cur);
        print_limit_value(&text, ":", lowered[i].copy.rlim_max);
        (void)buffer_printf(&text, ")");
    }
    if (text.length > 0)
        reporter_notef(reporter,
                       "The copy has lower resource limits (soft:hard) than its source: %s "
                       "[limits-tighter]",
                       text.data);
}

int restore_adapt_limits(const struct restore *restore, const struct rlimit *target, bool may_raise,
                         struct error *error)
{
    struct lowered_limit lowered[RLIM_NLIMITS] = {0};
    rlim_t most[RLIM_NLIMITS];
    int r;

    if (!restore->ops->release) /* the processes of a rehearsal never run */
        return 0;
    for (int i = 0; i < RLIM_NLIMITS; i++) {
        most[i] = find_highest_limit(i, may_raise);
        if (target && target[i].rlim_max < most[i])
            most[i] = target[i].rlim_max;
    }
    r = criu_images_lower_limits(restore->images, most, lowered, error);
    if (r == 0)
        report_lowered_limits(lowered, restore->options->reporter);
    return r;
}
