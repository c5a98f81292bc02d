/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands of snapshotctl as data: their options, operands and texts. The parser, the help, the
 * completion and the reference part of the manual are all made from these definitions.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"

struct invocation;

enum value_type {
    VALUE_FLAG,       /* takes no value */
    VALUE_TEXT,       /* anything */
    VALUE_NAME,       /* letters, digits, '.', '_' and '-', not starting with '.' or '-'; <= 128 */
    VALUE_NUMBER,     /* whole and not negative */
    VALUE_PID,        /* a process id, > 0 */
    VALUE_BYTES,      /* 1048576, 64K, 1.5GiB */
    VALUE_DURATION,   /* seconds, or with ms, s, m, h, d, w */
    VALUE_CHOICE,     /* one of `choices` */
    VALUE_ASSIGNMENT, /* KEY=VALUE */
};

enum completion_kind {
    COMPLETE_NOTHING,
    COMPLETE_FILE,
    COMPLETE_DIRECTORY,
    COMPLETE_SNAPSHOT,
    COMPLETE_STORES, /* two stores, and then snapshots of the first */
    COMPLETE_ACTION, /* one of `choices`, and then a directory */
    COMPLETE_WORKLOAD,
    COMPLETE_CODE,
    COMPLETE_CHOICES,
    COMPLETE_COMMAND,
    COMPLETE_PID,
    COMPLETE_PROGRAM, /* any program of the machine, then files */
};

struct option_definition {
    const char *name;  /* without the dashes; NULL ends a list */
    char letter;       /* 0: none */
    const char *value; /* what help calls the value; NULL for flags */
    enum value_type type;
    const char *initial; /* the value when it isn't given; NULL: none */
    const char *choices; /* "a|b|c" for VALUE_CHOICE */
    enum completion_kind completion;
    bool repeats;
    bool required;
    const char *help;    /* one line */
    const char *more;    /* what, when and why, in sentences; may be NULL */
    const char *example; /* one whole command line; may be NULL */
};

struct operand_definition {
    const char *name; /* "ID[@VERSION]"; NULL: the command takes none */
    size_t minimum;
    size_t maximum;
    enum completion_kind completion;
    const char *choices;    /* of the first operand; nothing else is accepted then */
    const char *instead[2]; /* options that replace the operand: exactly one of all is required */
    bool ends_options; /* everything from the first operand on belongs to it (a command line) */
};

struct example {
    const char *line; /* NULL ends a list */
    const char *what;
};

struct exit_meaning {
    int status; /* -1: text of its own, "128+N" */
    const char *what;
};

struct command {
    const char *name;
    const char *summary;
    const char *description; /* paragraphs are separated by "\n\n" */
    const struct option_definition *options;
    struct operand_definition operand;
    const struct example *examples;
    const struct exit_meaning *exits; /* beside 0, 1 and 2, which all have; ends with what = NULL */
    bool passes_status; /* without --detach, it exits with the status of the workload, and with 125
                           for failures of its own */
    bool hidden;        /* from help, completion and manual */
    bool needs_root;    /* other users get "not-root" before anything else happens */

    /* The variant of the command for a Kubernetes cluster, which has its own options; see
     * command_decide. NULL if the command has no such variant. */
    const struct command *in_cluster;
    const char *synopsis; /* replaces the one that is made from options and operand; may be NULL */
    bool remote;          /* it works elsewhere, so a failure says nothing about this machine. The
                             exit status is 1, or that of the same command in an agent */

    /* 0 or the exit status of the program (> 0), or a negative errno with `error` filled. */
    int (*handler)(const struct invocation *invocation, struct error *error);
};

/* All commands in the order of the help; NULL ends the list. */
extern const struct command *const commands[];

/* Options that every command takes. */
extern const struct option_definition global_options[];

/* Statuses that every command can end with. */
extern const struct exit_meaning common_exits[];

/* NULL for an unknown name. */
const struct command *command_find(const char *name);

/* "usage": there is no command of this name. Suggests a similar one. */
int command_unknown(const char *name, struct error *error);

/* Chooses between a command and its variant for a cluster by the arguments that follow its name:
 * the first option that only one of them has decides. NULL: no argument decides. */
const struct command *command_decide(const struct command *command, const char *const *arguments,
                                     size_t count);

/* NULL when `list` (may be NULL) has no such option. */
const struct option_definition *option_find(const struct option_definition *list, const char *name,
                                            size_t length);
const struct option_definition *option_find_letter(const struct option_definition *list,
                                                   char letter);

/* The choice at `index` in `choices` ("a|b|c"), as pointer and length; false past the end. */
bool choice_at(const char *choices, size_t index, const char **ret_choice, size_t *ret_length);

/* The definitions, in definitions/. */
extern const struct command run_definition, ps_definition, logs_definition, stop_definition,
    suspend_definition, resume_definition;                               /* workload.c */
extern const struct command checkpoint_definition, preflight_definition; /* checkpoint.c */
extern const struct command restore_definition, keys_definition;
extern const struct command list_definition, inspect_definition, verify_definition,
    prefetch_definition, copy_definition, delete_definition, gc_definition; /* snapshot.c */
extern const struct command doctor_definition, setup_definition, explain_definition,
    completion_definition, help_definition, complete_definition, manual_definition; /* machine.c */
extern const struct command checkpoint_in_cluster, restore_in_cluster,
    shape_definition; /* cluster-pods.c */
extern const struct command list_in_cluster, inspect_in_cluster, verify_in_cluster,
    delete_in_cluster, gc_in_cluster, doctor_in_cluster; /* cluster-snapshots.c */

/* Operands that several commands have. */
#define OPERAND_WORKLOAD                                                            \
    {                                                                               \
        .name = "NAME", .minimum = 1, .maximum = 1, .completion = COMPLETE_WORKLOAD \
    }
#define OPERAND_WORKLOAD_OR_PID                                                                   \
    {                                                                                             \
        .name = "NAME", .minimum = 0, .maximum = 1, .completion = COMPLETE_WORKLOAD, .instead = { \
            "pid"                                                                                 \
        }                                                                                         \
    }
#define OPERAND_WORKLOAD_PID_OR_CONTAINER                                                         \
    {                                                                                             \
        .name = "NAME", .minimum = 0, .maximum = 1, .completion = COMPLETE_WORKLOAD, .instead = { \
            "pid",                                                                                \
            "container"                                                                           \
        }                                                                                         \
    }
#define OPERAND_SNAPSHOT                                                                    \
    {                                                                                       \
        .name = "ID[@VERSION]", .minimum = 1, .maximum = 1, .completion = COMPLETE_SNAPSHOT \
    }

/* Ends of the lists above. */
#define END_OF_OPTIONS \
    {                  \
        .name = NULL   \
    }
#define END_OF_EXAMPLES \
    {                   \
        .line = NULL    \
    }
#define END_OF_EXITS \
    {                \
        .what = NULL \
    }

/* Handlers, one file each: commands/NAME.c, and cluster/NAME.c. */
int command_run(const struct invocation *invocation, struct error *error);
int command_checkpoint(const struct invocation *invocation, struct error *error);
int command_restore(const struct invocation *invocation, struct error *error);
int command_suspend(const struct invocation *invocation, struct error *error);
int command_resume(const struct invocation *invocation, struct error *error);
int command_ps(const struct invocation *invocation, struct error *error);
int command_logs(const struct invocation *invocation, struct error *error);
int command_stop(const struct invocation *invocation, struct error *error);
int command_list(const struct invocation *invocation, struct error *error);
int command_inspect(const struct invocation *invocation, struct error *error);
int command_prefetch(const struct invocation *invocation, struct error *error);
int command_copy(const struct invocation *invocation, struct error *error);
int command_verify(const struct invocation *invocation, struct error *error);
int command_delete(const struct invocation *invocation, struct error *error);
int command_gc(const struct invocation *invocation, struct error *error);
int command_keys(const struct invocation *invocation, struct error *error);
int command_doctor(const struct invocation *invocation, struct error *error);
int command_preflight(const struct invocation *invocation, struct error *error);
int command_explain(const struct invocation *invocation, struct error *error);
int command_setup(const struct invocation *invocation, struct error *error);
int command_checkpoint_pod(const struct invocation *invocation, struct error *error);
int command_restore_pod(const struct invocation *invocation, struct error *error);
int command_shape(const struct invocation *invocation, struct error *error);
int command_stored(const struct invocation *invocation, struct error *error);
int command_gc_stored(const struct invocation *invocation, struct error *error);
int command_doctor_nodes(const struct invocation *invocation, struct error *error);
int command_completion(const struct invocation *invocation, struct error *error);
int command_help(const struct invocation *invocation, struct error *error);
int command_complete(const struct invocation *invocation, struct error *error); /* hidden */
int command_manual(const struct invocation *invocation, struct error *error);   /* hidden */
