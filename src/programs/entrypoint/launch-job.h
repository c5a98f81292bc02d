/* SPDX-License-Identifier: Apache-2.0 */
/* Takes the place of NVIDIA's `cuda-checkpoint --launch-job` in placeholder images. */
#pragma once

/* The name by which the program is called for this. */
#define LAUNCH_JOB_PROGRAM "cuda-checkpoint"

/* Dynamo's operator puts `cuda-checkpoint --launch-job` before the command of a Job with several
 * GPUs. Executes that command like a cold start, with the library for device memory. `arguments`:
 * those of the program, ends with NULL. Returns only after a failure, with the exit status to use.
 */
int launch_job(char **arguments);
