/* SPDX-License-Identifier: Apache-2.0 */
/* Reads values from files of /proc and /sys. */
#pragma once

/* The first line without its newline, or NULL if the file can't be read. The caller frees it. */
char *small_file_line(const char *path);

/* The number in the line that begins with "KEY:", such as "MemTotal:  123 kB"; -1 if it is missing.
 */
long long small_file_number(const char *path, const char *key);

/* The selected choice, such as "madvise" in "always [madvise] never"; NULL if the file marks no
 * choice. The caller frees it. */
char *small_file_choice(const char *path);
