/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names of snapshots that are computed from their contents. They are identical to those of ChReK
 * and Dynamo Snapshot, so that existing snapshots and objects are found.
 */
#pragma once

#include <jansson.h>

/* The order in which the members of an identity (spec.identity of a DynamoCheckpoint) are hashed.
 */
enum identity_form {
    IDENTITY_DECLARED, /* order of the API definition: current versions */
    IDENTITY_SORTED,   /* alphabetical order: as in the documentation */
    IDENTITY_SHORT,    /* 12 digits, with the keys of the first releases */
    IDENTITY_FORMS
};

/* Returns 16 hexadecimal digits (IDENTITY_SHORT: 12). Missing members have their defaults. The
 * caller frees it. */
char *identity_hash(const json_t *identity, enum identity_form form);

/* One generation of a component of a DynamoGraphDeployment. */
struct graph_component {
    const char *namespace, *graph, *uid, *component, *worker_hash;
};

/* Returns the id of its automatic checkpoint, 32 hexadecimal digits. The caller frees it. */
char *graph_checkpoint_id(const struct graph_component *component);

/* Returns the first `digits` hexadecimal digits of the SHA-256 of a text. The caller frees it. */
char *text_sha256(const char *text, size_t length, size_t digits);
