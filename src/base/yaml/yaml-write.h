/* SPDX-License-Identifier: Apache-2.0 */
/* Writes JSON trees as YAML. */
#pragma once

#include <jansson.h>
#include <stdio.h>

/* Writes one document, from which kubectl and yaml_parse_manifest() read the same tree. Keys keep
 * their order. The caller checks the stream for errors. */
void yaml_write(const json_t *tree, FILE *stream);
