/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/credentials.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/filters.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/message.h"

enum { THREADS_MAXIMUM = 1 << 20, CAPABILITY_HALVES = 2 };

/* CRIU's numbers for states of a process. */
enum { STATE_ALIVE = 1, STATE_DEAD = 2, STATE_STOPPED = 3 };

static int refuse_credentials_image(struct error *error, const char *name, const char *why)
{
    return error_set(error, "criu-images", EBADMSG, "%s: %s", name, why);
}

static bool read_capability_set(const uint32_t *halves, size_t count, uint64_t *ret)
{
    if (count > CAPABILITY_HALVES)
        return false;
    *ret = (count > 0 ? halves[0] : 0) | (count > 1 ? (uint64_t)halves[1] << 32 : 0);
    return true;
}

static bool read_capability_sets(const Criu__Credentials *from, struct credentials *to)
{
    uint64_t *sets = to->capabilities;

    return read_capability_set(from->inheritable, from->n_inheritable,
                               &sets[CAPABILITIES_INHERITABLE]) &&
           read_capability_set(from->permitted, from->n_permitted, &sets[CAPABILITIES_PERMITTED]) &&
           read_capability_set(from->effective, from->n_effective, &sets[CAPABILITIES_EFFECTIVE]) &&
           read_capability_set(from->bounding, from->n_bounding, &sets[CAPABILITIES_BOUNDING]) &&
           read_capability_set(from->ambient, from->n_ambient, &sets[CAPABILITIES_AMBIENT]);
}

static bool read_credentials(const Criu__Credentials *from, struct credentials *to)
{
    const uint32_t users[] = {from->user, from->effective_user, from->saved_user, from->file_user};
    const uint32_t groups[] = {from->group, from->effective_group, from->saved_group,
                               from->file_group};

    if (!read_capability_sets(from, to) || from->n_groups > CREDENTIAL_GROUPS_MAXIMUM)
        return false;
    memcpy(to->users, users, sizeof users);
    memcpy(to->groups, groups, sizeof groups);
    to->more_groups = calloc(from->n_groups + 1, sizeof *to->more_groups);
    if (!to->more_groups)
        return false;
    if (from->n_groups > 0)
        memcpy(to->more_groups, from->groups, from->n_groups * sizeof *from->groups);
    to->more_group_count = from->n_groups;
    to->secure_bits = from->secure_bits;
    to->no_new_privileges = from->no_new_privileges != 0;
    to->label = text_copy_or_null(from->label);
    return true;
}

/* A damaged chain may be a circle. Then the result is above FILTERS_MAXIMUM. */
static size_t chain_length(const struct criu_threads *all, size_t first)
{
    size_t length = 0;

    for (size_t i = first; i != CRIU_FILTER_LAST && length <= FILTERS_MAXIMUM;
         i = all->filters[i].next)
        length++;
    return length;
}

static int read_thread(const struct criu_threads *all, const Criu__Core *core, const char *name,
                       struct criu_thread *thread, struct error *error)
{
    const Criu__ThreadCore *from = core->thread;

    if (!from || !from->credentials)
        return refuse_credentials_image(error, name, "no credentials");
    if (core->task && (core->task->has_old_seccomp_mode || core->task->has_old_seccomp_filter))
        return refuse_credentials_image(error, name, "seccomp filters in an older format");
    if (!read_credentials(from->credentials, &thread->credentials))
        return refuse_credentials_image(error, name, "impossible credentials");
    thread->credentials.seccomp = from->has_seccomp_mode ? from->seccomp_mode : 0;
    if (thread->credentials.seccomp > SECCOMP_MODE_FILTER)
        return refuse_credentials_image(error, name, "an unknown seccomp mode");
    if (thread->credentials.seccomp == SECCOMP_MODE_FILTER) {
        /* CRIU reads the index of the first filter whenever the seccomp mode says that there are
         * filters, even if the image has no index (then it is 0). */
        if (from->seccomp_filter >= all->filter_count)
            return refuse_credentials_image(error, name, "a missing seccomp filter");
        thread->first_filter = from->seccomp_filter;
        thread->credentials.filters = chain_length(all, from->seccomp_filter);
        if (thread->credentials.filters > FILTERS_MAXIMUM)
            return refuse_credentials_image(error, name,
                                            "more seccomp filters than the kernel allows");
    }
    return 0;
}

/* Returns 1 when the whole process had ended, and has no credentials. */
static int add_thread(struct criu_threads *all, int directory, pid_t process, pid_t thread,
                      struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("core-%d.img", (int)thread);
    CLEANUP(image_free_message) Criu__Core *core = NULL;
    int r = image_read_core(directory, (uint32_t)thread, &core, error);

    if (r < 0)
        return r;
    if (process == thread) {
        if (!core->task)
            return refuse_credentials_image(error, name, "no process");
        if (core->task->state == STATE_DEAD)
            return 1;
        if (core->task->state != STATE_ALIVE && core->task->state != STATE_STOPPED)
            return refuse_credentials_image(error, name, "an unknown process state");
    }
    if (all->count >= THREADS_MAXIMUM || ARRAY_GROW(all->threads, all->count) < 0)
        return refuse_credentials_image(error, name, "too many threads");
    all->threads[all->count] = (struct criu_thread){.process = process, .thread = thread};
    return read_thread(all, core, name, &all->threads[all->count++], error);
}

static int add_process(struct criu_threads *all, int directory, const Criu__ProcessEntry *entry,
                       struct error *error)
{
    int r;

    if (entry->pid == 0 || entry->pid > INT32_MAX)
        return refuse_credentials_image(error, "pstree.img", "an impossible process id");
    r = add_thread(all, directory, (pid_t)entry->pid, (pid_t)entry->pid, error);
    if (r != 0) /* for a process that had ended, CRIU saves any number as its thread */
        return r < 0 ? r : 0;
    if (entry->n_threads == 0 || entry->threads[0] != entry->pid)
        return refuse_credentials_image(error, "pstree.img", "a process without a main thread");
    for (size_t i = 1; r == 0 && i < entry->n_threads; i++) {
        if (entry->threads[i] > INT32_MAX)
            return refuse_credentials_image(error, "pstree.img", "an impossible process id");
        r = add_thread(all, directory, (pid_t)entry->pid, (pid_t)entry->threads[i], error);
    }
    return r;
}

static int read_tree(struct criu_threads *all, int directory, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_message) Criu__ProcessEntry *process = NULL;
    int r = image_open(directory, "pstree.img", MAGIC_TREE, &image, error), more;

    while (r == 0 && (more = image_next_process(&image, &process)) != 0) {
        if (more < 0)
            return refuse_credentials_image(error, "pstree.img", "can't be decoded");
        r = add_process(all, directory, process, error);
    }
    if (r == 0 && all->count == 0)
        return refuse_credentials_image(error, "pstree.img", "no process");
    return r;
}

/* Flags that don't change what a filter does. SECCOMP_FILTER_FLAG_NEW_LISTENER would. */
enum {
    FLAGS_KNOWN = SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_LOG |
                  SECCOMP_FILTER_FLAG_SPEC_ALLOW | SECCOMP_FILTER_FLAG_TSYNC_ESRCH
};

static int copy_filters(struct criu_threads *all, const Criu__SeccompFilters *from)
{
    all->filters = calloc(from->n_filters + 1, sizeof *all->filters);
    if (!all->filters)
        return -ENOMEM;
    for (; all->filter_count < from->n_filters; all->filter_count++) {
        const Criu__SeccompFilter *filter = from->filters[all->filter_count];
        struct criu_filter *to = &all->filters[all->filter_count];

        if (filter->code.len == 0 || filter->code.len % FILTER_INSTRUCTION_BYTES ||
            filter->code.len > FILTER_BYTES_MAXIMUM || filter->flags & ~(uint32_t)FLAGS_KNOWN ||
            (filter->has_next && filter->next >= from->n_filters))
            return -EBADMSG;
        *to = (struct criu_filter){.code = malloc(filter->code.len),
                                   .length = filter->code.len,
                                   .flags = filter->flags,
                                   .next = filter->has_next ? filter->next : CRIU_FILTER_LAST};
        if (!to->code)
            return -ENOMEM;
        memcpy(to->code, filter->code.data, filter->code.len);
    }
    return 0;
}

static int read_filters(struct criu_threads *all, int directory, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_message) Criu__SeccompFilters *from = NULL;
    int r = image_open(directory, "seccomp.img", MAGIC_SECCOMP, &image, error);

    if (r < 0)
        return r;
    r = image_next_message(&image, &criu__seccomp_filters__descriptor, &from);
    if (r > 0)
        r = copy_filters(all, from);
    return r < 0 ? refuse_credentials_image(error, "seccomp.img", "impossible seccomp filters") : 0;
}

int criu_threads_read(int directory, struct criu_threads *ret, struct error *error)
{
    struct criu_threads all = CRIU_THREADS_INIT;
    int r = read_filters(&all, directory, error);

    if (r == 0)
        r = read_tree(&all, directory, error);
    if (r < 0) {
        criu_threads_done(&all);
        return r;
    }
    *ret = all;
    return 0;
}

int criu_threads_check_capabilities(const struct criu_threads *all, bool with_bounding,
                                    struct error *error)
{
    CLEANUP(credentials_done) struct credentials own = CREDENTIALS_INIT;
    CLEANUP(close_fd) int self = open("/proc/self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(free_ptr) char *names = NULL;
    uint64_t wanted = 0;
    int r = credentials_read_at(self, getpid(), &own, error);

    if (r < 0)
        return r;
    for (size_t i = 0; i < all->count; i++)
        wanted |=
            all->threads[i].credentials.capabilities[CAPABILITIES_PERMITTED] |
            (with_bounding ? all->threads[i].credentials.capabilities[CAPABILITIES_BOUNDING] : 0);
    /* CRIU can only give capabilities that it has, and would otherwise never finish. */
    wanted &= ~own.capabilities[CAPABILITIES_EFFECTIVE];
    if (!wanted)
        return 0;
    names = capability_names(wanted);
    return error_set(error, "own-privileges", EPERM,
                     "The snapshot's processes have capabilities that this program lacks: %s",
                     names);
}

bool criu_threads_may_read(const struct criu_threads *all, uint32_t user, uint32_t group,
                           uint32_t mode)
{
    for (size_t i = 0; i < all->count; i++) {
        const struct credentials *thread = &all->threads[i].credentials;

        /* An owner can change the mode, so the mode does not matter for it. */
        if (credentials_have_user(thread, user) || credentials_have(thread, CAP_DAC_OVERRIDE) ||
            credentials_have(thread, CAP_DAC_READ_SEARCH) ||
            (mode & (credentials_have_group(thread, group) ? S_IRGRP : S_IROTH)))
            return true;
    }
    return false;
}

void criu_threads_done(struct criu_threads *threads)
{
    for (size_t i = 0; i < threads->count; i++)
        credentials_done(&threads->threads[i].credentials);
    for (size_t i = 0; i < threads->filter_count; i++)
        free(threads->filters[i].code);
    free(threads->threads);
    free(threads->filters);
    *threads = CRIU_THREADS_INIT;
}
