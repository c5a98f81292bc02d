/* SPDX-License-Identifier: Apache-2.0 */
/* The security labels of threads in CRIU's images. Whether CRIU saves them depends on how it was
 * built and on what it sees of /sys. These functions make that irrelevant. `directory` is that of
 * the images. Errors: "criu-images", "criu-protocol", "disk-full", "system". */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/security-module.h"

/* Returns the label of a process of the images, or NULL. The caller frees it. */
typedef char *criu_label_source(pid_t process, const void *context);

/* After a dump: gives each thread that was saved without a label that of its process. */
int criu_labels_add(int directory, enum security_module module, criu_label_source *source,
                    const void *context, struct error *error);

struct criu_labels_request {
    enum security_module module; /* of this machine */
    const char *own;             /* label that processes inherit from CRIU; NULL: none */
    bool replace;                /* all threads get `label` instead of the saved one */
    const char *label;           /* NULL: none */
};

/* Before a restore: chooses the labels, and writes what CRIU needs to set them
 * (host/criu/inside/core/labels.h). Saved labels of another module than this machine's are dropped.
 * Then `ret_dropped` (may be NULL) gets one of them, which the caller frees; otherwise NULL. Also
 * fails with "label-restore". */
int criu_labels_prepare(int directory, const struct criu_labels_request *request,
                        char **ret_dropped, struct error *error);
