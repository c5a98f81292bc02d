/* SPDX-License-Identifier: Apache-2.0 */
#include "fuzz.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

static char *scratch;

static void remove_scratch(void)
{
    (void)directory_remove_all(AT_FDCWD, scratch);
    free(scratch);
}

int fuzz_directory(const char **ret_path)
{
    const char *parent = getenv("TMPDIR");
    int directory;

    must(!scratch);
    scratch = text_format("%s/fuzz-XXXXXX", parent && *parent ? parent : "/tmp");
    must(mkdtemp(scratch) != NULL && atexit(remove_scratch) == 0);
    directory = open(scratch, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    must(directory >= 0);
    if (ret_path)
        *ret_path = scratch;
    return directory;
}

void fuzz_put(int directory, const char *name, const void *data, size_t length)
{
    CLEANUP(close_fd) int fd = -1;

    (void)unlinkat(directory, name, 0); /* truncating is slow on some file systems */
    fd = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    must(fd >= 0 && file_write_all(fd, data, length) == 0);
}

char *fuzz_text(const uint8_t *data, size_t size)
{
    char *text = malloc(size + 1);

    must(text != NULL);
    if (size > 0)
        memcpy(text, data, size);
    text[size] = '\0';
    return text;
}
