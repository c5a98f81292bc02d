/* SPDX-License-Identifier: Apache-2.0 */
/* usage: faulty shift|heap|leak. A child makes that mistake, and the program succeeds. */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static char *volatile block;
static volatile int number = INT_MAX;

static void make_mistake(const char *kind)
{
    if (strcmp(kind, "shift") == 0)
        number = number << number;
    for (int i = 0; i < 100; i++)
        block = strdup(kind);
    if (strcmp(kind, "heap") == 0)
        block[strlen(kind) + 1] = 0;
}

int main(int count, char **arguments)
{
    pid_t child = count == 2 ? fork() : -1;

    if (child == 0) {
        make_mistake(arguments[1]);
        return 0;
    }
    return waitpid(child, NULL, 0) > 0 ? 0 : 1;
}
