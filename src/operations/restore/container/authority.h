/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rights of a restore's target, and the rule that follows from them: a restored process gets no
 * right that the target's first process lacks and could not have given to a child. The rule is
 * applied to the images that CRIU reads and to what the kernel reports. The manifest doesn't count,
 * because it is untrusted.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "base/proc/credentials.h"
#include "base/proc/filters.h"

struct authority {
    /* credentials of the target's first process, with ids as inside the target */
    struct credentials credentials;
    struct filter_list filters;
};

#define AUTHORITY_INIT ((struct authority){.filters = FILTER_LIST_INIT})

void authority_done(struct authority *authority);

/* Checks users, groups, capabilities and no_new_privs of a thread, with ids as inside the target.
 * `program` has the capabilities that its program file gives, one bit for each. `who` starts the
 * message: "Process 7". Error: "target-privileges". */
int authority_check(const struct authority *authority, const struct credentials *thread,
                    uint64_t program, const char *who, struct error *error);

/* Checks that a thread has the target's security label. CRIU gives it to all restored processes,
 * because their old label may belong to another container. Error: "target-privileges". */
int authority_check_label(const struct authority *authority, const struct credentials *thread,
                          const char *who, struct error *error);
