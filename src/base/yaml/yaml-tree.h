/* SPDX-License-Identifier: Apache-2.0 */
/* Reads YAML and JSON files into JSON trees. */
#pragma once

#include <jansson.h>
#include <stddef.h>

#include "base/basic/error.h"

enum {
    YAML_DEPTH_MAXIMUM = 256,
    /* For one call. Keys count, and so does each copy that an alias makes. */
    YAML_VALUES_MAXIMUM = 100000,
    YAML_MANIFEST_VALUES_MAXIMUM = 2000000,
};

/* The syntax is the same for all. They differ in the types of scalars that have no quotes. */
enum yaml_dialect {
    /* Manifests. Their strings may contain zero bytes. */
    YAML_LIKE_KUBECTL,   /* also for keys: "on" is "true". Whole numbers are always integers */
    YAML_LIKE_KUSTOMIZE, /* only "true" and "false" are Booleans; keys stay as they are */

    YAML_PROFILE,  /* values as for kubectl, but 1.0 is a real number; keys stay as they are */
    YAML_SETTINGS, /* each scalar is null or the string that was written, also in JSON */
};

/* Parses the bytes of a YAML or JSON file as kubectl does, into a new array of its documents,
 * without empty ones. No two trees share a value. Errors: "yaml-syntax", with the line. */
int yaml_parse_manifest(const char *data, size_t size, enum yaml_dialect dialect, json_t **ret,
                        struct error *error);

/* The same for files that people write for Stasis, where a key that stands twice in a mapping is a
 * mistake, and an error. A key may still replace one that a merge key has brought. */
int yaml_parse_strict(const char *data, size_t size, enum yaml_dialect dialect, json_t **ret,
                      struct error *error);

/* Returns the line "---" that follows the document at `start`, or `end`. Such a line begins a
 * document wherever it is, also in a string. The text is UTF-8, and has a zero byte at `end`. */
const char *yaml_document_end(const char *start, const char *end);
