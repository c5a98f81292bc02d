/* SPDX-License-Identifier: Apache-2.0 */
#include "host/compare/library-cache.h"

#include <fcntl.h>
#include <stdint.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"

/* Before glibc 2.32, a table in an older format comes first. */
#define CACHE_MAGIC "glibc-ld.so.cache1.1"

enum { CACHE_MAXIMUM = 16 << 20, NAME_BYTES_MAXIMUM = 4096 };
enum { ARCHITECTURE_MASK = 0xff00 }; /* of the flags; it is 0 for 32-bit libraries */

struct cache_header {
    char magic[sizeof CACHE_MAGIC - 1];
    uint32_t count, unused[6];
};

struct cache_library {
    uint32_t flags, name, path; /* offsets from the header */
    uint32_t unused;
    uint64_t features; /* that the processor needs for it */
};

static bool is_cache_text(const char *cache, size_t length, uint32_t offset)
{
    return offset < length && strnlen(cache + offset, NAME_BYTES_MAXIMUM) < NAME_BYTES_MAXIMUM;
}

json_t *library_cache_read(int handle)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", handle), *text = NULL;
    json_auto_t *libraries = json_object(), *settled = json_object();
    struct cache_header header;
    const char *cache = NULL;
    size_t length = 0;

    if (file_read(AT_FDCWD, link, CACHE_MAXIMUM, &text, &length) == 0)
        cache = memmem(text, length, CACHE_MAGIC, sizeof header.magic);
    if (!cache || (length -= (size_t)(cache - text)) < sizeof header)
        return NULL;
    memcpy(&header, cache, sizeof header);
    if (header.count > (length - sizeof header) / sizeof(struct cache_library))
        return NULL;
    for (size_t i = 0; i < header.count; i++) {
        struct cache_library library;

        memcpy(&library, cache + sizeof header + i * sizeof library, sizeof library);
        if (!is_cache_text(cache, length, library.name) ||
            !is_cache_text(cache, length, library.path))
            return NULL;
        if (!(library.flags & ARCHITECTURE_MASK) || json_object_get(settled, cache + library.name))
            continue;
        if (!library.features)
            (void)json_object_set_new(settled, cache + library.name, json_true());
        if (!json_object_get(libraries, cache + library.name))
            (void)json_object_set_new(libraries, cache + library.name, json_array());
        (void)json_array_append_new(json_object_get(libraries, cache + library.name),
                                    json_build_name(cache + library.path));
    }
    return json_incref(libraries);
}

void library_cache_compare(struct file_row *row, int handle)
{
    json_auto_t *libraries = library_cache_read(handle);
    json_t *saved;
    const char *name;

    json_object_foreach(json_object_get(row->saved, "libraries"), name, saved)
    {
        const json_t *now = json_object_get(libraries, name);
        CLEANUP(free_ptr) char *path = json_read_name(json_array_get(now, 0));

        if (now ? !json_equal(now, saved) : json_array_size(saved) > 0)
            file_row_note(row, name, DIFFERENCE_CHANGED, row->if_changed, "%s has %s%s for %s now",
                          row->path, path ? path : "nothing",
                          json_array_size(now) > 1 ? " and others" : "", name);
    }
}
