/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/resources.h"

#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/cgroup-limits.h"

enum { NAME_MAXIMUM = 128, NAMED_MAXIMUM = 8, LARGE_LIMIT = 10000, ONE_PROCESSOR = 1000000 };

/* Counts the processors on which any thread may run. The kernel has left out those that are offline
 * or not in its cpuset. */
static int count_usable_processors(const struct process *processes, size_t count)
{
    const long online = sysconf(_SC_NPROCESSORS_ONLN);
    cpu_set_t all, own;

    CPU_ZERO(&all);
    for (size_t i = 0; i < count && CPU_COUNT(&all) < online; i++) {
        CLEANUP(close_fd) int directory = -1;
        CLEANUP(free_ptr) pid_t *threads = NULL;
        size_t thread_count = 0;

        if (process_open(processes[i].pid, &directory, NULL) == 0)
            (void)process_threads(directory, &threads, &thread_count, NULL);
        for (size_t k = 0; k < thread_count && CPU_COUNT(&all) < online; k++) {
            if (sched_getaffinity(threads[k], sizeof own, &own) == 0)
                CPU_OR(&all, &all, &own);
        }
    }
    return CPU_COUNT(&all);
}

static bool is_limit_name(const char *name)
{
    size_t length = 0;

    while (name[length] >= ' ' && name[length] <= '~')
        length++;
    return length > 0 && length <= NAME_MAXIMUM && !name[length];
}

json_t *resources_describe(const struct process *processes, size_t count, bool contained)
{
    CLEANUP(cgroup_limits_done) struct cgroup_limits limits = CGROUP_LIMITS_INIT;
    const int processors = count_usable_processors(processes, count);
    json_t *resources = json_object(), *values;

    if (processors > 0)
        (void)json_object_set_new(resources, "processors", json_integer(processors));
    if (count == 0 || cgroup_limits_read(processes[0].pid, &limits) < 0)
        return resources;
    values = json_object();
    for (size_t i = 0; i < limits.count; i++) {
        if (is_limit_name(limits.list[i].name))
            (void)json_object_set_new(values, limits.list[i].name,
                                      json_integer((json_int_t)limits.list[i].value));
    }
    /* Runtimes limit the devices with both versions, but that is visible with only one. */
    if (contained)
        (void)json_object_del(values, CGROUP_DEVICE_LIMIT);
    (void)json_object_set_new(resources, "limits", values);
    if (limits.partial)
        (void)json_object_set_new(resources, "partial", json_true());
    return resources;
}

bool resources_are_valid(const json_t *resources)
{
    const json_t *processors = json_object_get(resources, "processors"), *value;
    json_t *limits = json_object_get(resources, "limits");
    const char *name;

    if ((resources && !json_is_object(resources)) || (limits && !json_is_object(limits)) ||
        (processors && json_integer_value(processors) <= 0))
        return false;
    json_object_foreach(limits, name, value)
    {
        if (!is_limit_name(name) || !json_is_integer(value) || json_integer_value(value) < 0)
            return false;
    }
    return true;
}

/* A quota counts as so many processors. 0: unknown. */
static double effective_processors(const json_t *resources)
{
    const json_t *quota = json_object_get(json_object_get(resources, "limits"), CGROUP_CPU_LIMIT);
    double count = json_number_value(json_object_get(resources, "processors"));
    double share = json_number_value(quota) / ONE_PROCESSOR;

    return quota && share < count ? share : count;
}

unsigned resources_count_processors(const json_t *resources)
{
    const double count = effective_processors(resources);

    if (count <= 0 || count > CPU_SETSIZE)
        return 0;
    return (unsigned)count + (count > (unsigned)count);
}

static char *format_limit(const char *name, const json_t *value)
{
    static const char *const in_bytes[] = {"memory.", "hugetlb.", "dmem."};

    if (!value)
        return text_copy("no limit");
    if (text_equal(name, CGROUP_DEVICE_LIMIT))
        return text_copy("some devices");
    if (text_equal(name, CGROUP_CPU_LIMIT))
        return text_format("%g CPUs", json_number_value(value) / ONE_PROCESSOR);
    for (size_t i = 0; i < sizeof in_bytes / sizeof in_bytes[0]; i++) {
        if (text_starts_with(name, in_bytes[i]))
            return text_bytes((uint64_t)json_integer_value(value));
    }
    return text_format("%" JSON_INTEGER_FORMAT, json_integer_value(value));
}

bool resources_is_lower(uint64_t limit, uint64_t other)
{
    return other > limit && other - limit > (limit >= LARGE_LIMIT ? limit / 100 : 0);
}

static bool is_lower_limit(const json_t *value, const json_t *other)
{
    return !other || resources_is_lower((uint64_t)json_integer_value(value),
                                        (uint64_t)json_integer_value(other));
}

/* Lists the limits that `tight` has lower than `loose`, with the value of `source` first. Returns
 * NULL if it has no such limit. */
static char *list_lower_limits(const json_t *tight, const json_t *loose, const json_t *source)
{
    struct buffer text = BUFFER_INIT(4096);
    json_t *limits = json_object_get(tight, "limits");
    const json_t *others = json_object_get(loose, "limits"), *value;
    const char *name;
    size_t count = 0;

    /* A group that was not visible on one side may have the limit that the other side shows. */
    if (!others || (json_is_true(json_object_get(loose, "partial")) &&
                    !json_is_true(json_object_get(tight, "partial"))))
        return NULL;
    json_object_foreach(limits, name, value)
    {
        const json_t *other = json_object_get(others, name);
        CLEANUP(free_ptr) char *before = NULL, *now = NULL;

        if (!is_lower_limit(value, other) || count++ >= NAMED_MAXIMUM)
            continue;
        before = format_limit(name, tight == source ? value : other);
        now = format_limit(name, tight == source ? other : value);
        (void)buffer_printf(&text, "%s%s (source: %s, copy: %s)", text.length ? ", " : "", name,
                            before, now);
    }
    if (count > NAMED_MAXIMUM)
        (void)buffer_printf(&text, " and %zu more", count - NAMED_MAXIMUM);
    return text.data;
}

char *resources_find_other_memory_limit(const json_t *source, const json_t *copy)
{
    static const char *const names[] = {"memory.max", "memory.high"};

    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        const json_t *before = json_object_get(json_object_get(source, "limits"), names[i]);
        const json_t *now = json_object_get(json_object_get(copy, "limits"), names[i]);
        CLEANUP(free_ptr) char *former = NULL, *present = NULL;

        if (!(before && is_lower_limit(before, now)) && !(now && is_lower_limit(now, before)))
            continue;
        former = before ? format_limit(names[i], before) : text_copy("not set");
        present = now ? format_limit(names[i], now) : text_copy("not set");
        return text_format("was %s and is %s now", former, present);
    }
    return NULL;
}

void resources_compare(const json_t *source, const json_t *copy, struct reporter *reporter)
{
    const double before = effective_processors(source), now = effective_processors(copy);
    CLEANUP(free_ptr) char *looser = list_lower_limits(source, copy, source);
    CLEANUP(free_ptr) char *tighter = list_lower_limits(copy, source, source);

    if (now > 0 && now < before)
        reporter_notef(reporter,
                       "The copy has fewer processors than its source: %g instead of %g "
                       "[fewer-processors]",
                       now, before);
    if (looser)
        reporter_notef(reporter,
                       "The control groups of the copy lack limits of the source, or have higher "
                       "ones: %s [limits-looser]",
                       looser);
    if (tighter)
        reporter_notef(reporter,
                       "The control groups of the copy have lower limits than those of the source: "
                       "%s [limits-tighter]",
                       tighter);
}
