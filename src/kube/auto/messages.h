/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What agent and operator write into the annotations of a pod with LABEL_AUTO
 * (docs/reference/protocol.md). The agent asks, the operator answers once for each `serial`, and
 * the agent reports the result. Both messages have the uid of their pod, so those that were copied
 * to another pod don't count.
 *
 *   report: {"state":"waiting","serial":1,"uid":"...","container":"...",
 *            "id":"auto-2b66525e6a18-81a13ba2","nodeClass":"H200, driver 580.95.05, x86-64-v4"}
 *   answer: {"action":"restore","serial":1,"uid":"...","version":3}
 *
 * JSON has the members below in camel case, and the names of states and actions as in "not-saved".
 * A container asks again if its version is outdated, and starts cold after three such versions. A
 * source has one attempt, and is never killed. Each attempt gets a higher version than all before,
 * also if the store has lost them, until the AutoSnapshot is deleted while it has no pod.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "kube/auto/rules.h"

enum auto_state {
    AUTO_SCHEDULED, /* the container does not run yet */
    AUTO_WAITING,   /* it runs, and waits for an answer */
    AUTO_RESTORING,
    AUTO_STARTING, /* it starts cold, and is saved when it is warm */
    AUTO_SAVING,
    /* Results. Only a new container, or an `outdated` version, leads to a further `serial`. */
    AUTO_RESTORED,
    AUTO_SAVED,
    AUTO_NOT_SAVED,    /* it serves all the same */
    AUTO_NOT_RESTORED, /* it starts cold */
    AUTO_COLD,         /* without an attempt: by the answer, or for lack of one */
};

enum { AUTO_NAME_MAXIMUM = 64, AUTO_TEXT_MAXIMUM = 512, AUTO_CONTAINER_DIGITS = 32 };

/* A digest is the identity of a version. Only agents know what it is made of. */
enum { AUTO_DIGEST_SIZE = 65 };

/* The first 12 digits of the digest of an image (kube/auto/image.h). */
enum { AUTO_IMAGE_SIZE = 13 };

struct auto_problem {
    char code[AUTO_NAME_MAXIMUM]; /* "": no problem */
    char message[AUTO_TEXT_MAXIMUM];
};

/* A container that was restored. */
struct auto_copy {
    char container[AUTO_CONTAINER_DIGITS + 1]; /* the beginning of its id */
    uint64_t version;                          /* 0: none */
};

/* From the agent, in ANNOTATION_AUTO_REPORT. */
struct auto_report {
    char id[AUTO_NAME_MAXIMUM]; /* "auto-TEMPLATE-CLASS", two digests; also an object's name */
    char node_class[AUTO_NAME_MAXIMUM]; /* for people: "H200, driver 580.95.05, x86-64-v4" */
    unsigned processors;                /* by the container's limit and its node; 0: not known */
    char image[AUTO_IMAGE_SIZE];        /* that is part of the id; "": it is a first id */
    bool follows_image;                 /* the answer may be AUTO_OTHER_IMAGE */
    unsigned serial;                    /* from 1 */
    enum auto_state state;
    char container[AUTO_CONTAINER_DIGITS + 1]; /* the beginning of its id; "": not known yet */
    uint64_t version;              /* that was saved, or whose restore was tried; 0: none */
    uint64_t bytes;                /* of AUTO_SAVED */
    char digest[AUTO_DIGEST_SIZE]; /* of AUTO_SAVED; "": not known */
    struct auto_problem problem;
    /* A version that has turned out missing, damaged or not valid for this container, which is
     * untouched and asks again; 0: none. It stays in the reports of this serial. */
    uint64_t outdated;
    struct auto_problem why_outdated;
    /* The container before this one, because the operator may not have seen it end. */
    struct auto_copy earlier;
};

enum auto_action {
    AUTO_RESTORE, /* only this and the last two may come before the container runs */
    AUTO_SAVE,
    AUTO_START_COLD,
    AUTO_WAIT, /* another pod is being saved. The only answer that is replaced by another one */
    /* The id is for another number of `processors`. The agent asks again with its second id. */
    AUTO_OTHER_ID,
    /* The id is for another image. The agent asks again with the id for that of the answer. */
    AUTO_OTHER_IMAGE,
};

/* From the operator, in ANNOTATION_AUTO_ANSWER. */
struct auto_answer {
    unsigned serial;
    enum auto_action action;
    /* Of AUTO_RESTORE. Of AUTO_SAVE: the lowest number that the new version may get; 0: any. */
    uint64_t version;
    char digest[AUTO_DIGEST_SIZE]; /* of the version of AUTO_RESTORE; "": not known */
    unsigned cold_seconds;         /* how long a cold start with this id has taken; 0: not known */
    struct auto_problem reason;    /* of AUTO_START_COLD */
    char image[AUTO_IMAGE_SIZE];   /* of AUTO_OTHER_IMAGE; "": the first id */
};

/* How long an agent keeps a running container waiting without an answer. After AUTO_WAIT, it is
 * AUTO_WAIT_SECONDS. */
enum { AUTO_ANSWER_SECONDS = 8 };

/* Whether it is "auto-", 12 hexadecimal digits, "-" and 8 more. Users can write annotations, and
 * the id names snapshots that are removed later. So it must not name any other snapshot. */
bool auto_id_is_valid(const char *id);

/* Whether it is 12 hexadecimal digits, or "". */
bool auto_image_is_valid(const char *image);

/* `text`: the value of the annotation, or NULL. Return false if it is missing, invalid, or of a pod
 * with another uid. */
bool auto_report_parse(const char *text, const char *uid, struct auto_report *ret_report);
bool auto_answer_parse(const char *text, const char *uid, struct auto_answer *ret_answer);

/* The caller frees the texts. */
char *auto_report_format(const struct auto_report *report, const char *uid);
char *auto_answer_format(const struct auto_answer *answer, const char *uid);

/* `id`: of a container, without the name of its runtime. */
void auto_report_set_container(struct auto_report *report, const char *id);
bool auto_report_has_container(const struct auto_report *report, const char *id);

/* The last container of the report's pod that was restored, if it is the present or the one before.
 */
struct auto_copy auto_report_copy(const struct auto_report *report);

/* Copies a text (NULL: "") into a buffer. Cuts one that is too long between two characters. */
void auto_copy_text(char *buffer, size_t size, const char *text);

/* Cuts a message that is too long between two characters. */
struct auto_problem auto_problem_of(const char *code, const char *message);

/* As in a report: "not-saved". */
const char *auto_state_name(enum auto_state state);
