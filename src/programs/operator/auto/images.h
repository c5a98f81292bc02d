/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leads a pod to the AutoSnapshot of its image (kube/auto/image.h). The objects with the same first
 * id are a "family". Pods that allow another image, and those of an agent of 0.6.0, use only the
 * first. Before its container runs, a pod prefetches the `latest`. Pure functions.
 */
#pragma once

#include "programs/operator/auto/status.h"

/* Of one pod's family. Each is NULL if there is no such object. */
struct auto_family {
    const struct auto_status *own;      /* with the id of its report */
    const struct auto_status *first;    /* with the first id */
    const struct auto_status *of_image; /* with the id for the image of its container */
    const struct auto_status *latest;   /* whose container has started last */
};

/* Whether the pod asks, and could follow AUTO_OTHER_IMAGE. */
bool auto_pod_may_change_id(const struct auto_pod *pod);

/* Returns false if the pod stays with its id. Otherwise sets the answer AUTO_OTHER_IMAGE. */
bool auto_decide_other_image(const struct auto_family *family, const struct auto_pod *pod,
                             struct auto_answer *ret_answer);

/* Records which image the object is for, and when a container of it has last started. */
void auto_note_image(struct auto_status *status, const struct auto_pod *const *pods,
                     size_t pod_count);
