/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/changed-files.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/copy/sha256.h"

/* The cold start waits for this. Files beyond it count by their time. */
enum { READ_BYTES = 16 << 20 };

/* A path may have spaces, so it ends with the last word up to which it exists. Otherwise it is the
 * first word. The caller frees it. */
static char *copy_named_path(const char *text)
{
    static const char ends[] = " ;,:'";
    size_t length = strcspn(text, ends);
    struct stat st;

    for (size_t end = length + 1; text[end - 1] && text[end - 1] != ';';) {
        CLEANUP(free_ptr) char *longer = NULL;

        end += strcspn(text + end, ends);
        longer = text_format("%.*s", (int)end, text);
        if (lstat(longer, &st) == 0)
            length = end;
        end++;
    }
    return text_format("%.*s", (int)length, text);
}

/* A deployment may write equal files anew, so their contents count where that is cheap. */
static void add_present_file(struct sha256_state *state, const char *path, size_t *budget)
{
    CLEANUP(free_ptr) char *real = realpath(path, NULL), *data = NULL, *facts = NULL;
    struct stat st = {0};
    size_t length = 0;

    if (real && stat(real, &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0 &&
        (uint64_t)st.st_size <= *budget &&
        file_read_regular(AT_FDCWD, real, *budget, &data, &length) == 0) {
        *budget -= length;
        sha256_update(state, data, length);
    }
    if (!S_ISREG(st.st_mode) || st.st_size == 0 || data)
        st.st_mtim = (struct timespec){0};
    facts = text_format("%s %s %o %jd %jd.%ld", path, real ? real : "", st.st_mode,
                        (intmax_t)st.st_size, (intmax_t)st.st_mtim.tv_sec, st.st_mtim.tv_nsec);
    sha256_update(state, facts, strlen(facts) + 1);
}

int64_t changed_files_digest(const char *message)
{
    CLEANUP(free_sha256) struct sha256_state *state = sha256_begin();
    size_t budget = READ_BYTES;
    struct sha256 digest;
    uint64_t number;

    for (const char *at = message; (at = strchr(at, '/')); at++) {
        if (at == message || at[-1] == ' ' || at[-1] == '\'') {
            CLEANUP(free_ptr) char *path = copy_named_path(at);

            add_present_file(state, path, &budget);
        }
    }
    digest = sha256_finish(state);
    memcpy(&number, digest.bytes, sizeof number);
    return (int64_t)(number >> 1 | 1);
}
