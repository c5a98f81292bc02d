/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member `loaded_models` of a manifest: the models, tokenizers, templates and adapters that an
 * engine was started with. Their contents are in its memory, so a copy is only right where a cold
 * start would read the same ones. Each is recorded by the path that the engine got, and a restore
 * follows that path anew: a link or a branch may lead elsewhere by then.
 */
#pragma once

#include <jansson.h>

#include "base/basic/reporter.h"
#include "data/model/listing.h"

#define MODEL_RECORD_MEMBER "loaded_models"

enum { MODEL_RECORDS_MAXIMUM = 64 };

enum model_file_origin {
    MODEL_FILE_GIVEN,  /* a new start finds what its volume has then */
    MODEL_FILE_EXEMPT, /* in the image, made by the workload itself, or not read: not compared */
    MODEL_FILE_LATE,   /* newer than the engine, which may have an earlier one: nothing matches */
};

/* Returns an element of the member in `*ret_record`, or NULL if it would compare nothing. `origins`
 * has one element for each file. Error: "model-unreadable". */
int model_record_new(const struct model_listing *listing, const enum model_file_origin *origins,
                     const char *revision, json_t **ret_record, struct error *error);

struct model_comparison {
    const struct file_opener *opener;
    const json_t *compared_elsewhere; /* its keys are the paths of files that other checks read */
    struct reporter *reporter;
};

/* Compares the untrusted member with the files of a target. A model that it lacks is no difference.
 * Errors: "model-changed" and "model-unreadable", which name the files; "snapshot-manifest",
 * "interrupted", "system". */
int model_records_compare(const json_t *records, const struct model_comparison *request,
                          struct error *error);
