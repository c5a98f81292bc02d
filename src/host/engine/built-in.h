/* SPDX-License-Identifier: Apache-2.0 */
/* The files of profiles/, which embed-profiles.py turns into C. Both lists end with NULL. */
#pragma once

extern const char *const built_in_profiles[]; /* JSON texts */
extern const char *const built_in_choices[];  /* their names, and ENGINE_AUTO and ENGINE_NONE */
extern const char built_in_choice_list[];     /* the same, as "auto|vllm|...|none" */
