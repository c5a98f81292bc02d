/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Returns memory that only the start of this process needed: free heap, and pages of code and
 * constants that the dynamic linker and constructors have read. The kernel reads a page again from
 * the page cache when it is used. */
void memory_trim(void);
