/* SPDX-License-Identifier: Apache-2.0 */
/* Names the image as the cause when its files can't be read. A node that streams an image reads
 * them from the registry, and CRIU would only hang or fail in some step. The prefetch of the
 * working set reads the same files, so its state shows the cause. */
#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "operations/restore/container/target.h"

enum {
    STALL_SECONDS = 10,
    POLL_MSEC = 1000,
    /* CRIU and the prefetch may have waited for the same read. */
    VERDICT_MSEC = 200,
};

/* Returns NULL if there is no trouble. */
static char *describe_image_trouble(const struct container_restore *restore, int *ret_number)
{
    const struct prefetch_trouble trouble =
        file_prefetch_find_trouble(restore->common.prefetch, STALL_SECONDS);
    CLEANUP(free_ptr) char *path = trouble.path;
    const char *image = restore->request->image ? restore->request->image : "of the container";

    *ret_number = trouble.number;
    if (!path)
        return NULL;
    if (trouble.number)
        return text_format("Can't read %s of the image %s (%s)", path, image,
                           strerror(trouble.number));
    return text_format("Reading %s of the image %s has taken over %d s", path, image,
                       STALL_SECONDS);
}

/* The restore itself may be waiting for such a file. */
static int watch_image_reads(void *context, const struct progress *progress, struct error *error)
{
    const struct container_restore *restore = context;

    (void)progress;
    (void)error;
    for (;;) {
        CLEANUP(free_ptr) char *trouble = NULL;
        int number;

        clock_sleep_msec(POLL_MSEC);
        trouble = describe_image_trouble(restore, &number);
        if (!trouble)
            continue;
        if (number == 0)
            reporter_notef(restore->common.options->reporter,
                           "%s. If the node streams the image, its registry does not answer. The "
                           "restore waits, as a cold start would [image-unreadable]",
                           trouble);
        return 0;
    }
}

void target_watch_image(struct container_restore *restore)
{
    if (restore->common.prefetch)
        (void)helper_start(watch_image_reads, restore, HELPER_IS_SILENT, &restore->image_watch,
                           NULL);
}

/* The source has used these pages, so a cold start would fail at them before it gets traffic. A
 * copy would become ready first, and then die of SIGBUS in a request. */
int target_check_image_reads(const struct container_restore *restore, struct error *error)
{
    int number;
    CLEANUP(free_ptr) char *trouble = describe_image_trouble(restore, &number);

    return trouble && number
               ? error_set(error, "image-unreadable", 0, "%s, which the program needs", trouble)
               : 0;
}

/* A read that hangs makes a step wait, until a time limit ends or the read fails for CRIU. */
static bool may_come_from_stall(const struct error *error)
{
    static const char *const symptoms[] = {
        "restore-timeout", "criu-timeout", "criu-failed",   "helper-hung",
        "hook-timeout",    "wake-failed",  "canary-silent", NULL};

    return error_is_one_of(error, symptoms);
}

/* A read that fails can end almost any step. A file that can't be read also counts as changed. */
static bool may_come_from_failed_read(const struct error *error)
{
    static const char *const unrelated[] = {"interrupted", "target-image", "image-unreadable",
                                            NULL};

    return error->code && !error_is_one_of(error, unrelated) &&
           !text_starts_with(error->code, "snapshot-") && !text_starts_with(error->code, "store-");
}

void target_blame_image(struct container_restore *restore, struct error *error)
{
    CLEANUP(free_ptr) char *trouble = NULL;
    int number;

    if (error_is(error, "criu-failed"))
        (void)file_prefetch_await(restore->common.prefetch, VERDICT_MSEC);
    trouble = describe_image_trouble(restore, &number);
    if (!trouble || !(number ? may_come_from_failed_read(error) : may_come_from_stall(error)))
        return;
    error->code = "image-unreadable";
    (void)error_wrap(error, 0, "%s, so the restore has failed", trouble);
}
