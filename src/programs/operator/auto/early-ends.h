/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the restored containers that end soon by themselves (auto_count_early_end()). */
#pragma once

#include "programs/operator/auto/status.h"

/* Whether the pod shows an early end of the present version that the status lacks. */
bool early_end_is_new(const struct auto_status *status, const struct auto_pod *pod);

/* Brings the count up to date. Returns the pod whose end has to retire the version, or NULL. */
const struct auto_pod *early_ends_count(struct auto_status *status,
                                        const struct auto_pod *const *pods, size_t count,
                                        int64_t now_usec);
