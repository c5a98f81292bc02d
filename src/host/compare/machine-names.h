/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A start may choose its settings by the name of its machine, or announce its address. A copy on
 * another machine would then serve as the first one. So a record has those names and addresses that
 * occur in its paths or in the arguments of its processes, and a restore needs them.
 */
#pragma once

#include <jansson.h>
#include <sys/types.h>

#include "base/basic/error.h"

/* Returns a new object whose keys are the host name and the addresses in the namespaces of a
 * process, without those of loopback. 0: of this one. */
json_t *machine_names_read(pid_t pid);

/* Moves those `names` that are a word of `text` to the list `uses`. `use` says where the text is
 * from, as in "an argument of python3". */
void machine_names_search(json_t *names, const char *text, const char *use, json_t *uses);

/* `uses` is untrusted, and `pid` is as above. Error: "file-changed". */
int machine_names_check(const json_t *uses, pid_t pid, struct error *error);
