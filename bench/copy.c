/* SPDX-License-Identifier: Apache-2.0 */
/* Copies or checksums the files of a directory once and prints the seconds. For
 * bench/copy-engine.py, which builds it with the libraries of two versions: it calls only what both
 * have. */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "basic/cleanup.h"
#include "basic/clock.h"
#include "basic/text.h"
#include "copy/file.h"
#include "snapshot/seal.h"

enum { FILES_MAXIMUM = 256 };

static size_t list_files(int directory, const char **ret_paths)
{
    CLEANUP(close_directory) DIR *stream = fdopendir(dup(directory));
    struct dirent *entry;
    size_t count = 0;

    while (stream && count < FILES_MAXIMUM && (entry = readdir(stream))) {
        if (entry->d_name[0] != '.')
            ret_paths[count++] = text_copy(entry->d_name);
    }
    return count;
}

static int copy_files(int from, int to, unsigned threads, struct error *error)
{
    const char *paths[FILES_MAXIMUM];
    int sources[FILES_MAXIMUM], targets[FILES_MAXIMUM];
    size_t count = list_files(from, paths);

    for (size_t i = 0; i < count; i++) {
        sources[i] = openat(from, paths[i], O_RDONLY | O_CLOEXEC);
        targets[i] = openat(to, paths[i], O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    }
    return copy_descriptors(sources, targets, count, threads, NULL, error);
}

static int checksum_files(int directory, unsigned threads, struct error *error)
{
    struct seal seal = SEAL_INIT;

    return seal_update(&seal, directory, threads, NULL, error);
}

int main(int argc, char **argv)
{
    int threads = 0, from = -1, to = -1, r;
    struct error error = ERROR_INIT;
    uint64_t start;

    if (argc > 2 && text_to_int(argv[1], &threads) == 0)
        from = open(argv[2], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (argc > 3)
        to = open(argv[3], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (from < 0 || threads < 0 || (argc > 3 && to < 0)) {
        (void)fprintf(stderr,
                      "usage: copy THREADS DIRECTORY [TARGET]   without TARGET: checksums\n");
        return 2;
    }
    start = clock_now_usec();
    r = to < 0 ? checksum_files(from, (unsigned)threads, &error)
               : copy_files(from, to, (unsigned)threads, &error);
    if (r < 0) {
        (void)fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    (void)printf("%.6f\n", clock_seconds_since(start));
    return 0;
}
