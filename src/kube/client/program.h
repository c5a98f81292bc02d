/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The start of the programs snapshot-agent and snapshot-operator: their common options, and their
 * log. These functions are called from main(), so they may print and exit, unlike libraries.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

enum program_status { PROGRAM_FAILED = 1, PROGRAM_USAGE = 2 };

/* An option with an argument that only one of the programs has. */
struct program_option {
    const char *name;   /* "runtime" for --runtime TEXT */
    const char **value; /* where the argument is stored */
};

struct program {
    const char *name;
    const char *usage;                    /* what --help prints */
    const struct program_option *options; /* at most 8, then one without a name; NULL: none */
};

struct program_arguments {
    const char *config; /* --config FILE; NULL: the default */
    bool check_config;  /* --check-config: check the settings, and exit */
};

/* Parses the command line, and sets up the log: JSON, with the level $SNAPSHOT_LOG_LEVEL. Exits
 * after --help and --version, and with PROGRAM_USAGE if the command line is invalid. SIGPIPE is
 * ignored from then on. */
struct program_arguments program_start(const struct program *program, int argc, char **argv);

/* Logs the error that ends the program, and returns PROGRAM_FAILED. */
int program_log_failure(const struct error *error);
