/* SPDX-License-Identifier: Apache-2.0 */
/* Functions that replace those of the driver. They behave like the driver's, but allocate memory
 * with its virtual memory management, so that the memory can leave the process and return to the
 * same addresses. */
#pragma once

/* Returns what the program gets for a function of the driver: the replacement or the function
 * itself, both through the gate. */
void *functions_replace(void *function);
