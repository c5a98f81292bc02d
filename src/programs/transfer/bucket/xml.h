/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the XML of S3, STS and Azure: elements and their text. Attributes are skipped, and a
 * document can't define entities. The input is not trusted.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

/* The contents of an element, within the memory of the document. */
struct xml {
    const char *start, *end;
};

/* Moves `rest` behind the next complete element with this name that lies directly in it. Returns
 * false if it is missing; `rest` is then empty unless that element is malformed. A whole document
 * is the `rest` in which its root lies. */
bool xml_next(struct xml *rest, const char *name, struct xml *ret_element);

/* Finds the first element at a path such as "Error/Code". */
bool xml_find(struct xml parent, const char *path, struct xml *ret_element);

/* Returns the text of that element, which the caller frees. NULL: it is missing or malformed. */
char *xml_text(struct xml parent, const char *path);
