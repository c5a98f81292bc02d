/* SPDX-License-Identifier: Apache-2.0 */
/* The variables that are no part of a container's template (docs/reference/label.md). The id of the
 * label and the comparison of two templates both ask here. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

/* Whether Stasis or one of its protocols defines it, so that it says nothing about the program. */
bool variable_is_own(const char *name);

/* Whether such a variable also changes how a source is saved, and so what its snapshot is. */
bool variable_shapes_snapshot(const char *name);

/* Whether the controller of this pod has added it, with the pod's position among others. */
bool variable_is_of_controller(const json_t *pod, const char *name);

/* Returns a new array with the patterns in the value of ANNOTATION_MAY_DIFFER, which may be NULL.
 */
json_t *may_differ_list(const char *patterns);

/* Whether a name or path matches that value. A pattern
 * for a directory also matches what is in it. */
bool name_may_differ(const char *patterns, const char *name);
