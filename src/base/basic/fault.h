/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fault points: named steps at which tests inject a fault. The tests use the same binary that ships
 * to users, and check at every step that a failure leaves the source workload unharmed.
 *
 * The environment variable STASIS_FAULT selects the step and the fault:
 *
 *     NAME        the step fails
 *     NAME:kill   the process gets SIGKILL
 *     NAME:stop   the process stops until it gets SIGCONT
 *     NAME:hang   the process never continues
 *
 * -Dfault_injection=false removes them from the build.
 */
#pragma once

#include "base/basic/error.h"

/* Returns 0, or the error "injected" when STASIS_FAULT makes this step fail. */
int fault_point(const char *name, struct error *error);
