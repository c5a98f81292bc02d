/* SPDX-License-Identifier: Apache-2.0 */
/* Creates overlays to change, and compares trees of files. Any failure ends the test program. Needs
 * root; every program has its own mount namespace. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "host/files/rootfs.h"

/* An expression that ends the program if the condition is false. */
#define MUST(condition) ((condition) ? (void)0 : fixture_fail(__FILE__, __LINE__, #condition))
void fixture_fail(const char *file, int line, const char *what) __attribute__((noreturn));

/* Creates a private mount namespace. Returns false if this process may not have one; then nothing
 * can be tested. */
bool fixture_isolate(void);

/* Creates a directory on the file system of TMPDIR (/var/tmp), or on a tmpfs of
 * `tmpfs_megabytes`. */
char *fixture_directory(unsigned tmpfs_megabytes);
void fixture_directory_remove(char *path);

/* For tests of cmocka: `*state` is such a directory. ON_BOTH(test) runs a test on both. */
int fixture_set_up(void **state);
int fixture_set_up_tmpfs(void **state);
int fixture_tear_down(void **state);
#define ON_BOTH(test)                                                         \
    {#test, test, fixture_set_up, fixture_tear_down, NULL},                   \
    {                                                                         \
#test " (tmpfs)", test, fixture_set_up_tmpfs, fixture_tear_down, NULL \
    }

struct layers {
    char *base, *lower, *upper, *work, *merged;
    int upper_fd, merged_fd;
    bool indexed;
};

/* Mounts an overlay of `lower` and new directories below `base`. `options` is as for mount(8), or
 * "". Returns false if the kernel doesn't support the options. */
bool layers_mount(struct layers *layers, const char *base, const char *name, const char *lower,
                  const char *options);
void layers_unmount(struct layers *layers);

/* Creates files of all types, as an image has them. */
void fixture_image(const char *root);

/* Returns a line for each object below `root` with all visible properties, except for inode
 * numbers, change times and access times. The caller frees the text. */
char *fixture_describe(const char *root);

/* Fails the test with the first line that differs. */
void fixture_same(const char *what, const char *a, const char *b);

uint64_t fixture_random(uint64_t *state);

/* Create an object in a directory. The path may contain slashes, and the mode doesn't depend on the
 * umask. */
void put_file(int root, const char *path, const char *text, unsigned mode);
void put_directory(int root, const char *path, unsigned mode);
void put_attribute(int root, const char *path, const char *name, const void *value,
                   unsigned length);
void put_time(int root, const char *path, int64_t seconds, long nanoseconds);

/* Returns an empty file without a name, for an archive. */
int fixture_archive(void);

/* Save the upper layer of `from`, and apply it to `to`. An error fails the test. */
void fixture_save(const struct layers *from, const char *const *exclusions, int archive,
                  struct rootfs_summary *ret);
void fixture_apply(int archive, const struct layers *to);

/* Applies the archive and undoes that. Fails the test if `to` is not as it was. */
void fixture_undo(int archive, const struct layers *to, const struct rootfs_apply_options *options);

/* Applies the archive twice, and fails the test if the trees differ after either. */
void fixture_compare(int archive, const struct layers *from, const struct layers *to);

/* Returns a user namespace that maps [0, length) to `outside` and up, or -1 if that is impossible
 * here. */
int fixture_user_namespace(unsigned outside, unsigned length);

/*
 * Creates two overlays of one image, changes and saves the first, and applies the archive to the
 * second one: once with an undo, then twice. Fails the test if they differ after these two. `sum`
 * may be NULL. Returns false if that is impossible here.
 */
bool fixture_round_trip(const char *base, const char *options, void (*change)(int root),
                        struct rootfs_summary *sum);
