/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Remembers damage that only reading a whole snapshot reveals, so that lists can show it. This is
 * for people: a restore checks the files again, and nothing is deleted because of it. A store that
 * is read-only, or not a directory, remembers nothing.
 */
#pragma once

#include "data/store/store.h"

/* `problem`: what a restore or a verification has found. NULL: the snapshot is sound. */
void store_record_damage(struct store *store, const char *id, const char *version,
                         const char *problem);

/* Marks complete entries as damaged, unless their files were changed after the damage was found. */
void store_show_damage(struct store *store, struct snapshot_list *list);
