/* SPDX-License-Identifier: Apache-2.0 */
/* A library of server.py. deployments.py makes its releases by replacing the digits in the file. */
#include <stdlib.h>
#include <string.h>

#pragma GCC visibility push(default)
int library_value(void);
extern char library_text[];
#pragma GCC visibility pop

char library_text[] = "value=000";

int library_value(void)
{
    return (int)strtol(strchr(library_text, '=') + 1, NULL, 10);
}
