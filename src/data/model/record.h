/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member `loaded_models` of a manifest: the models, tokenizers, templates and adapters that an
 * engine was started with. Their contents are in its memory, so a copy is only right where a cold
 * start would read the same ones. Each is recorded by the path that the engine got, and a restore
 * follows that path anew (host/compare/models.h).
 */
#pragma once

#include <jansson.h>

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
