/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one table of names for which a restore expects less of a file (exemptions.def).
 *
 * A pattern is one of fnmatch(3), whose wildcards also match slashes. Without a slash, it is for
 * the last part of a path. If it ends with a slash and a star, it includes that folder itself. One
 * that begins with "$" is for the name of a variable or an option, whose value is the folder.
 */
#pragma once

enum exemption_kind {
    EXEMPT_ALWAYS,    /* it never counts */
    EXEMPT_BYTECODE,  /* the same, and it is not even recorded */
    EXEMPT_OF_ENGINE, /* it does not count for a built-in engine */
    /* It does not count, unless an argument names the file, or it is installed or of a model. The
     * libraries among these are compiled kernels (compiled-kernels.h). */
    EXEMPT_COMPILED,
    /* It may be missing, unless an argument names the file, or it is installed. If the start has
     * fetched it, it may also be there. */
    EXEMPT_DOWNLOAD,
    EXEMPT_HUB_MODEL, /* the same without these conditions */
    /* Its permissions don't count. If the start has read a package's list of files, those that it
     * has only looked at have only to exist. */
    EXEMPT_INSTALLED,
    EXEMPT_LIBRARIES, /* only the libraries count that the loader has looked for */
    /* It may grow, unless the start has read or searched for it. It may come and go in a folder
     * that only Python's import has listed. */
    EXEMPT_LOG,
    EXEMPT_PID_FILE,  /* it may be missing if the start has only overwritten it */
    EXEMPT_TEMPORARY, /* few names in this folder count (host/reads/temporary-uses.h) */
    /* No other start will use it, if this one has created it as mkstemp(3) or mkdtemp(3) do. */
    EXEMPT_RANDOM,
    EXEMPT_NAME, /* it may come and go in a listed folder */
};

struct exemption {
    enum exemption_kind kind;
    const char *pattern; /* NULL ends the table */
    const char *program; /* that needs it */
};

extern const struct exemption exemptions[];

/* These return the first row of a kind that matches, or NULL. `path` has no links before its last
 * part, and `setting` is the name of a variable or an option. */
const struct exemption *exemption_find(enum exemption_kind kind, const char *path);
const struct exemption *exemption_find_setting(enum exemption_kind kind, const char *setting);
