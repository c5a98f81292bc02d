/* SPDX-License-Identifier: Apache-2.0 */
/* Where the files of the model that an engine was started with may be. */
#pragma once

#include <jansson.h>

#include "host/action/action.h"

/* Returns a new object, or NULL if the profile has no member `model`:
 *
 *   name       optional: the path or name that the engine was given
 *   paths      candidates, best first: the name itself, which may be relative, and then its
 *              repository in each folder that may be the engine's Hugging Face cache
 *   revision   optional: the branch, tag or commit in that repository */
json_t *profile_model_paths(const json_t *profile, const struct hook_target *target);

/* Returns a new array with such `paths` for each value of the member `modelFiles`: tokenizers, chat
 * templates, adapters. A value may as well be no file at all, such as the text of a template. */
json_t *profile_model_files(const json_t *profile, const struct hook_target *target);
