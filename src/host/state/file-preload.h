/* SPDX-License-Identifier: Apache-2.0 */
/* A Python server has hundreds of libraries. On a new node, a restore would wait for the disk for
 * each of them in turn, so threads of a leaf process ask for many at once. */
#pragma once

#include <jansson.h>

#include "data/copy/helper.h"

/* Asks for the files of an untrusted list (file-identity.h) beneath `root`, or for the start of
 * large ones. The caller needs no result, and ends it with helper_free(). NULL: it
 * is not worth a process. */
struct helper *file_preload_start(const json_t *list, int root);
