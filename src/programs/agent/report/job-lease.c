/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/report/job-lease.h"

#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "kube/client/object.h"
#include "kube/controller/lease.h"

enum { DURATION_SEC = 30, REMOVALS_MOST = 8, RETRY_USEC = 500000 };

struct job_leases {
    struct kube_client *client;
    char *holder;
    struct job_lease *list;
};

struct job_lease {
    struct job_lease *next;
    struct job_leases *all;
    char *task, *namespace, *job;
    struct kube_lease *kube;
    struct kube_handle *removal;
    struct loop_source *again;
    unsigned removals;
    bool dropped;
};

struct job_leases *job_leases_new(struct kube_client *client, const char *node)
{
    struct job_leases *all = allocate(sizeof *all);

    all->client = client;
    /* With the time, the name differs from that of an earlier agent on this node. */
    all->holder = text_format("snapshot-agent/%s/%lld", node ? node : "",
                              (long long)loop_date(kube_client_loop(client)));
    return all;
}

static void job_lease_free(struct job_lease *lease)
{
    struct job_lease **link = &lease->all->list;

    while (*link != lease)
        link = &(*link)->next;
    *link = lease->next;
    kube_cancel(lease->removal);
    loop_source_free(lease->again);
    kube_lease_free(lease->kube);
    free(lease->task);
    free(lease->namespace);
    free(lease->job);
    free(lease);
}

static void on_lost(const struct error *error, void *context)
{
    const struct job_lease *lease = context;

    log_fields(LOG_LEVEL_WARNING,
               LOG_FIELDS(LOG_TEXT("namespace", lease->namespace), LOG_TEXT("job", lease->job),
                          LOG_TEXT("code", error->code)),
               "lost the lease of a job for now: %s", error->message);
}

void job_lease_take(struct job_leases *all, const char *task, const struct pod *pod)
{
    struct job_lease *lease = allocate(sizeof *lease);
    json_t *owners = pod->job_uid ? json_build("[{ss ss ss ss}]", "apiVersion", "batch/v1", "kind",
                                               "Job", "name", pod->job, "uid", pod->job_uid)
                                  : NULL;
    struct kube_lease_options options = {.namespace = pod->namespace,
                                         .name = pod->job,
                                         .holder = all->holder,
                                         .duration_sec = DURATION_SEC,
                                         .owners = owners,
                                         .lost = on_lost,
                                         .context = lease};

    *lease = (struct job_lease){.next = all->list,
                                .all = all,
                                .task = text_copy(task),
                                .namespace = text_copy(pod->namespace),
                                .job = text_copy(pod->job)};
    all->list = lease;
    lease->kube = kube_lease_new(all->client, &options);
    json_decref(owners);
}

/* Whether another capture of the same Job needs the lease. */
static bool is_taken_again(const struct job_lease *lease)
{
    for (const struct job_lease *other = lease->all->list; other; other = other->next) {
        if (!other->dropped && text_equal(other->namespace, lease->namespace) &&
            text_equal(other->job, lease->job))
            return true;
    }
    return false;
}

static void on_removed(const struct kube_answer *answer, const struct error *error, void *context)
{
    struct job_lease *lease = context;
    struct loop *loop = kube_client_loop(lease->all->client);

    lease->removal = NULL;
    if (!error || answer->status == 404 || lease->removals >= REMOVALS_MOST)
        job_lease_free(lease);
    else
        loop_timer_set(lease->again, loop_now(loop) + ((uint64_t)RETRY_USEC << lease->removals));
}

static void remove_lease(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct job_lease *lease = context;
    CLEANUP(free_ptr) char *path = NULL;
    struct kube_request request = {.method = "DELETE"};

    (void)source;
    (void)now_usec;
    if (is_taken_again(lease)) {
        job_lease_free(lease);
        return;
    }
    lease->removals++;
    path = kube_path(&kube_leases, lease->namespace, lease->job, NULL);
    request.path = path;
    kube_send(lease->all->client, &request, on_removed, lease, &lease->removal);
}

static void on_released(void *context)
{
    struct job_lease *lease = context;

    loop_add_timer(kube_client_loop(lease->all->client), 0, remove_lease, lease, &lease->again);
}

void job_lease_drop(struct job_leases *all, const char *task)
{
    struct job_lease *lease = all->list;

    while (lease && (lease->dropped || !text_equal(lease->task, task)))
        lease = lease->next;
    if (!lease)
        return;
    lease->dropped = true;
    kube_lease_release(lease->kube, on_released);
}

void job_leases_free(struct job_leases *all)
{
    if (!all)
        return;
    while (all->list)
        /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): a freed entry has left the list */
        job_lease_free(all->list);
    free(all->holder);
    free(all);
}
