/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files that an engine reads of a model: its weights, configuration, tokenizer and chat
 * template. A folder often has more, such as a README, the state of a trainer, or the weights in a
 * second form. Engines choose by names, and so does this.
 */
#pragma once

#include "base/proc/open-as.h"

enum { LISTED_FILES_MAXIMUM = 1024 };

struct listed_file {
    char *name; /* below the folder of the listing */
    /* Files of one form make up one copy of the weights. NULL: the file has no weights. */
    char *form;
    bool decisive; /* of other files: the model changes if it is added or removed */
    int fd;        /* for reading, or a negative errno */
};

/* A zeroed listing is empty. */
struct model_listing {
    char *path;   /* the one that was asked for, without "." and ".." */
    char *folder; /* with no "/" at its end, so "" for the root */
    char *commit; /* if the path is a repository of a Hugging Face cache; or NULL */
    struct listed_file *files;
    size_t count;
};

/* `path` and `revision` are as for model_set_add_path(). Errors: "model-path", with -ENOENT if the
 * path or the revision is missing; "system". The caller frees the listing also after an error. */
int model_listing_read(struct model_listing *listing, const struct file_opener *opener,
                       const char *path, const char *revision, struct error *error);

/* The same, but lists all files *.safetensors and *.gguf, also those that an engine would not read.
 * They are sorted by name. One that can't be opened is an error, and a missing revision is -EINVAL.
 */
int model_listing_read_tensors(struct model_listing *listing, const struct file_opener *opener,
                               const char *path, const char *revision, struct error *error);

/* Returns the absolute path of a file. The caller frees it. */
char *model_listing_path(const struct model_listing *listing, const struct listed_file *file);

void model_listing_done(struct model_listing *listing);

enum model_name_kind {
    MODEL_NAME_OTHER,
    MODEL_NAME_WEIGHTS,
    MODEL_NAME_TENSORS, /* weights with a table of their tensors (tensor-table.h) */
};

enum model_name_kind model_name_classify(const char *path);

/* Whether a file has the weights of Mistral's own format, which are mostly the same bytes as those
 * of the other safetensors files in its folder. */
bool model_file_is_consolidated(const char *path);

/* Returns the path without links that an open file has below `root`, or NULL. The caller frees it.
 */
char *model_real_path(int root, int fd);
