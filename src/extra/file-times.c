/* SPDX-License-Identifier: Apache-2.0 */
#include "extra/file-times.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/text.h"
#include "extra/kept-files.h"
#include "extra/remap.h"

static const char *const made_by_kernel[] = {"/proc/", "/sys/", "/dev/"};

static bool is_compared(const struct file_times_request *request, size_t number)
{
    const struct criu_file *file = &request->files[number];

    /* CRIU creates link_remap.N for a deleted file while it saves (remap.h). */
    if (file->socket || !file->opened || file->appended ||
        (request->only_written && !file->written) || strstr(file->name, "/" LINK_REMAP_PREFIX) ||
        (kept_file_is_temporary(file->name, NULL) && request->only_mapped[number]) ||
        request->is_saved(file->name, request->context))
        return false;
    for (size_t i = 0; i < sizeof made_by_kernel / sizeof made_by_kernel[0]; i++) {
        if (text_starts_with(file->name, made_by_kernel[i]) &&
            !text_starts_with(file->name, "/dev/shm/"))
            return false;
    }
    return true;
}

static bool stat_regular(int root, const char *path, struct stat *ret)
{
    CLEANUP(close_fd) int fd = path ? file_open_in_root(root, path, O_PATH, 0) : -1;

    return fd >= 0 && fstat(fd, ret) == 0 && S_ISREG(ret->st_mode);
}

static char *format_time(const struct stat *st)
{
    return text_format("%lld.%09ld", (long long)st->st_mtim.tv_sec, st->st_mtim.tv_nsec);
}

json_t *file_times_read(const struct file_times_request *request)
{
    json_t *list = json_array();

    for (size_t i = 0; i < request->count; i++) {
        const struct criu_file *file = &request->files[i];
        CLEANUP(free_ptr) char *modified = NULL;
        struct stat st;

        if (!is_compared(request, i) || !stat_regular(request->root, file->name, &st))
            continue;
        modified = format_time(&st);
        /* A name that isn't valid UTF-8 gives no entry; CRIU still compares its size. */
        (void)json_array_append_new(list, json_pack("{ss sI ss so*}", "path", file->name, "size",
                                                    (json_int_t)st.st_size, "modified", modified,
                                                    "output", file->output ? json_true() : NULL));
    }
    return list;
}

int file_times_check(const json_t *list, int root, bool append_output, struct error *error)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        const char *path = json_string_value(json_object_get(entry, "path"));
        const char *modified = json_string_value(json_object_get(entry, "modified"));
        bool output = json_is_true(json_object_get(entry, "output"));
        const char *code = output ? "output-changed" : "file-changed";
        CLEANUP(free_ptr) char *now = NULL;
        struct stat st;

        if ((output && append_output) || !stat_regular(root, path, &st))
            continue;
        now = format_time(&st);
        if (st.st_size != json_integer_value(json_object_get(entry, "size")))
            return error_set(error, code, 0, "%s has a different size", path);
        if (!text_equal(now, modified))
            return error_set(error, code, 0, "%s was written to after the checkpoint", path);
    }
    return 0;
}
