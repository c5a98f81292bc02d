/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a restore gets the weights sooner from the model's files or from the object store.
 *
 * The store is measured only if reading the model would take more than three seconds. Weights in a
 * container's image are stored without a measurement, because the next node may stream the image.
 */
#pragma once

#include "base/basic/error.h"

struct capture;

/* Measures both, as this machine sees them. Gives the models up if the store is clearly faster, and
 * else says why in `referred`. Files of a container's image are given up without that.
 * Errors: those of the store, "interrupted". */
int capture_models_compare_speeds(struct capture *capture, struct error *error);
