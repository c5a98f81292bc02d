/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/cleanup.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "kube/client/object.h"
#include "programs/agent/reconciler/state.h"

static const struct kube_index by_uid = {kube_index_uid, NULL};

/* Checks the current state of a pod, not a change. */
static void reconcile_pod(struct kube_controller *controller, const char *uid, void *context)
{
    const struct kube_cache *cache = kube_controller_cache(controller, 0);
    const struct kube_cached *latest = kube_cache_next(cache, 0, uid, NULL);

    reconciler_step(
        context,
        (struct event){.kind = EVENT_POD, .key = uid, .pod = latest ? latest->value : NULL});
    kube_controller_done(controller, uid, KUBE_WORK_DONE);
}

static void on_synced(void *context)
{
    struct reconciler *reconciler = context;
    size_t count = kube_cache_count(kube_controller_cache(reconciler->pods, 0));

    reconciler_step(reconciler, (struct event){.kind = EVENT_PODS_LISTED});
    log_fields(LOG_LEVEL_INFO, LOG_FIELDS(LOG_NUMBER("pods", (long long)count)),
               "the pods of this node are known");
}

static void on_trouble(const struct error *error, unsigned retry_msec, void *context)
{
    struct reconciler *reconciler = context;

    metrics_count_trouble(reconciler->metrics);
    log_fields(LOG_LEVEL_WARNING,
               LOG_FIELDS(LOG_TEXT("code", error->code), LOG_NUMBER("retry_msec", retry_msec)),
               "%s", error->message);
}

static void *read_cached_pod(const json_t *object, void *context)
{
    (void)context;
    return pod_read(object);
}

static void release_cached_pod(void *pod)
{
    pod_unref(pod);
}

void pods_follow(struct reconciler *reconciler)
{
    CLEANUP(free_ptr) char *selector = text_format("spec.nodeName=%s", reconciler->settings->node);
    const struct kube_source source = {.resource = &kube_pods,
                                       .namespace = reconciler->settings->restricted_namespace,
                                       .field_selector = selector,
                                       .cache = {.read = read_cached_pod,
                                                 .release = release_cached_pod,
                                                 .indexes = &by_uid,
                                                 .index_count = 1}};
    const struct kube_controller_options options = {.sources = &source,
                                                    .source_count = 1,
                                                    .reconcile = reconcile_pod,
                                                    .synced = on_synced,
                                                    .trouble = on_trouble,
                                                    .context = reconciler};

    reconciler->pods = kube_controller_new(reconciler->client, &options);
}
