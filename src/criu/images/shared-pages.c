/* SPDX-License-Identifier: Apache-2.0 */
#include "criu/images/shared-pages.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/text.h"
#include "criu-images.pb-c.h"
#include "criu/images/memory.h"
#include "criu/images/message.h"

#define PARENT "parent"

enum { PAGE = 4096 };

/* CRIU's flags for a run of pages (criu/include/pagemap.h). */
enum { PAGES_IN_PARENT = 1 << 0, PAGES_PRESENT = 1 << 2 };

static char *name_pages(pid_t process)
{
    return text_format("pagemap-%d.img", (int)process);
}

/* Opens a page list, with the first run as the next message. `ret_file`: the number of the file
 * with the pages. */
static int open_pages(int directory, const char *name, struct image *ret_image, unsigned *ret_file,
                      struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    Criu__PageList *list;
    const uint8_t *message;
    size_t length;
    int r = image_open(directory, name, MAGIC_PAGES, &image, error);

    if (r < 0)
        return r;
    message = image_first(&image, &length);
    list = message ? criu__page_list__unpack(NULL, length, message) : NULL;
    if (!list)
        return error_set(error, "criu-images", EBADMSG, "Can't decode %s", name);
    *ret_file = list->pages_id;
    criu__page_list__free_unpacked(list, NULL);
    *ret_image = image;
    image = IMAGE_INIT;
    return 0;
}

static uint64_t count_pages(const Criu__PageRun *run)
{
    return run->has_count ? run->count : run->old_count;
}

/* Returns 1 with the next run, which the caller frees, 0 at the end, or -EBADMSG. */
static int next_run(struct image *image, Criu__PageRun **ret_run)
{
    const uint8_t *message;
    size_t length;
    int more = image_next(image, &message, &length);

    if (more <= 0)
        return more;
    *ret_run = criu__page_run__unpack(NULL, length, message);
    return *ret_run ? 1 : -EBADMSG;
}

/* Finds how far the pages of an image reach from `start` on without a gap. `at`: the last run that
 * was read, for the next search in the same image. */
static int find_end(struct image *image, uint64_t start, struct criu_memory_area *at)
{
    Criu__PageRun *run;
    int more = 1;

    while (at->end <= start && (more = next_run(image, &run)) > 0) {
        bool present = !run->has_flags || run->flags & PAGES_PRESENT;

        at->start = run->address;
        at->end = present ? run->address + count_pages(run) * PAGE : run->address;
        criu__page_run__free_unpacked(run, NULL);
    }
    return more < 0 ? more : 0;
}

/* Checks that the owner's images have all pages. */
static int check_saved_pages(struct image image, const struct criu_shared_memory *ranges,
                             size_t count, struct error *error)
{
    struct criu_memory_area at = {0};

    for (size_t i = 0; i < count; i++) {
        uint64_t start = ranges[i].start;

        while (start < ranges[i].end) {
            int r = find_end(&image, start, &at);

            /* CRIU decides by itself which pages it saves, and memory that is in no image would be
             * lost. */
            if (r < 0 || at.end <= start || at.start > start)
                return error_set(error, "criu-images", r < 0 ? r : ENODATA,
                                 "CRIU has not saved the memory of process %d at %#llx",
                                 (int)ranges[i].owner, (unsigned long long)start);
            start = at.end;
        }
    }
    return 0;
}

static void write_page_message(FILE *stream, const void *message, size_t length)
{
    uint32_t number = (uint32_t)length;

    (void)fwrite(&number, sizeof number, 1, stream);
    (void)fwrite(message, length, 1, stream);
}

static void write_reference(FILE *stream, const struct criu_shared_memory *range)
{
    uint64_t count = (range->end - range->start) / PAGE;
    Criu__PageRun run = CRIU__PAGE_RUN__INIT;
    uint8_t message[64];

    run.address = range->start;
    run.old_count = (uint32_t)count;
    run.has_flags = run.has_count = true;
    run.flags = PAGES_IN_PARENT;
    run.count = count;
    write_page_message(stream, message, criu__page_run__pack(&run, message));
}

/* Copies the runs of an image, and adds the references in the order of their addresses. The first
 * message of the image was read before. */
static int merge_runs(struct image *image, const struct criu_shared_memory *ranges, size_t count,
                      FILE *stream)
{
    const uint8_t *message;
    size_t length, i = 0;
    int more;

    while ((more = image_next(image, &message, &length)) > 0) {
        Criu__PageRun *run = criu__page_run__unpack(NULL, length, message);

        if (!run)
            return -EBADMSG;
        for (; i < count && ranges[i].start < run->address; i++)
            write_reference(stream, &ranges[i]);
        criu__page_run__free_unpacked(run, NULL);
        write_page_message(stream, message, length);
    }
    for (; i < count; i++)
        write_reference(stream, &ranges[i]);
    return more;
}

static int write_shared_image(int directory, const char *name, int flags, const void *data,
                              size_t length, struct error *error)
{
    CLEANUP(close_fd) int fd = file_open_beneath(directory, name, O_WRONLY | O_CREAT | flags, 0600);
    int r = fd < 0 ? fd : file_write_all(fd, data, length);

    return r < 0 ? error_set(error, r == -ENOSPC ? "disk-full" : "snapshot-write", r,
                             "Can't write '%s'", name)
                 : 0;
}

/* Adds references to the page list of one process. */
static int add_references(int directory, const struct criu_shared_memory *ranges, size_t count,
                          struct error *error)
{
    CLEANUP(free_ptr) char *name = name_pages(ranges->process), *data = NULL;
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    size_t length = 0;
    FILE *stream = NULL;
    unsigned file;
    int r = open_pages(directory, name, &image, &file, error);

    if (r < 0)
        return r;
    stream = open_memstream(&data, &length);
    if (!stream)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
    (void)fwrite(image.data, image.at, 1, stream); /* everything before the first run */
    r = merge_runs(&image, ranges, count, stream);
    if (fclose(stream) != 0 && r == 0)
        r = -ENOMEM;
    return r < 0 ? error_set(error, "criu-images", r, "Can't complete %s", name)
                 : write_shared_image(directory, name, O_TRUNC, data, length, error);
}

static int share_process(int directory, int stored, const struct criu_shared_memory *ranges,
                         size_t count, struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format(PARENT "/pagemap-%d.img", (int)ranges->process);
    CLEANUP(free_ptr) char *other = name_pages(ranges->owner);
    CLEANUP(image_done) struct image owner = IMAGE_INIT;
    unsigned file;
    int r = open_pages(directory, other, &owner, &file, error);

    if (r < 0)
        return r;
    /* The owner's page list becomes the "parent" image of this process. CRIU looks there for runs
     * with PAGES_IN_PARENT, as after an incremental dump. */
    r = check_saved_pages(owner, ranges, count, error);
    if (r == 0)
        r = write_shared_image(stored, name, O_EXCL, owner.data, owner.length, error);
    return r < 0 ? r : add_references(directory, ranges, count, error);
}

int criu_images_share_pages(int directory, int stored, const struct criu_shared_memory *ranges,
                            size_t count, struct error *error)
{
    int r = 0;

    if (count > 0 && mkdirat(stored, PARENT, 0700) < 0)
        return error_set(error, errno == ENOSPC ? "disk-full" : "snapshot-write", errno,
                         "Can't create a directory among the images");
    for (size_t i = 0, end; r == 0 && i < count; i = end) {
        for (end = i + 1; end < count && ranges[end].process == ranges[i].process; end++) {
        }
        r = share_process(directory, stored, &ranges[i], end - i, error);
    }
    return r;
}
