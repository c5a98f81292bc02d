/* SPDX-License-Identifier: Apache-2.0 */
/* A set of CRIU's images, each as one byte for its name, two for its length, and its messages.
 * Every function that reads or changes the images before a restore accepts them or refuses them
 * with a reason. CRIU runs with all rights, so a snapshot of somebody else must not get past. */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/protocol/forked-pages.h"
#include "fuzz.h"
#include "host/criu/images/check-files.h"
#include "host/criu/images/check-namespaces.h"
#include "host/criu/images/credentials.h"
#include "host/criu/images/deferred-state.h"
#include "host/criu/images/forked-pages.h"
#include "host/criu/images/images.h"
#include "host/criu/images/labels.h"
#include "host/criu/images/limits.h"
#include "host/criu/images/memory.h"
#include "host/criu/images/message.h"
#include "host/criu/images/open-descriptors.h"
#include "host/criu/images/reserve.h"
#include "host/criu/images/sessions.h"
#include "host/criu/images/shared-files.h"
#include "host/criu/images/volumes.h"
#include "host/criu/images/watches.h"

static const struct known_image {
    const char *name;
    enum image_magic magic;
} known_images[] = {
    {"pstree.img", MAGIC_TREE},
    {"files.img", MAGIC_FILES},
    {"core-1.img", MAGIC_CORE},
    {"core-7.img", MAGIC_CORE},
    {"core-8.img", MAGIC_CORE},
    {"core-9.img", MAGIC_CORE},
    {"mm-1.img", MAGIC_MEMORY},
    {"mm-7.img", MAGIC_MEMORY},
    {"mm-8.img", MAGIC_MEMORY},
    {"mm-9.img", MAGIC_MEMORY},
    {"ids-1.img", MAGIC_IDS},
    {"ids-7.img", MAGIC_IDS},
    {"ids-8.img", MAGIC_IDS},
    {"ids-9.img", MAGIC_IDS},
    {"fdinfo-2.img", MAGIC_DESCRIPTORS},
    {"fdinfo-3.img", MAGIC_DESCRIPTORS},
    {"fdinfo-4.img", MAGIC_DESCRIPTORS},
    {"pagemap-1.img", MAGIC_PAGES},
    {"pagemap-7.img", MAGIC_PAGES},
    {"pagemap-8.img", MAGIC_PAGES},
    {"pagemap-9.img", MAGIC_PAGES},
    {"seccomp.img", MAGIC_SECCOMP},
    {"remap-fpath.img", MAGIC_REMAPPED_FILES},
    {"ghost-file-1.img", MAGIC_DELETED_FILE},
    {"inventory.img", MAGIC_INVENTORY},
};

enum { IMAGES = sizeof known_images / sizeof known_images[0], FORKED_PAGES = 255 /* as a name */ };

static int directory = -1;

/* Only images that an input has had before need to be removed. */
static void write_images(const uint8_t *data, size_t size)
{
    static const uint32_t common = MAGIC_COMMON;
    static bool written[IMAGES];

    if (directory < 0)
        directory = fuzz_directory(NULL);
    for (size_t i = 0; i < IMAGES; i++) {
        if (written[i])
            (void)unlinkat(directory, known_images[i].name, 0);
        written[i] = false;
    }
    (void)unlinkat(directory, FORKED_PAGES_FILE, 0);
    while (size >= 3) {
        size_t choice = data[0] % IMAGES, length = (size_t)data[1] | (size_t)data[2] << 8;
        const struct known_image *image = &known_images[choice];
        size_t before = image->magic == MAGIC_INVENTORY ? 0 : sizeof common;
        uint32_t magic = (uint32_t)image->magic;
        bool plain = data[0] == FORKED_PAGES; /* records without magic numbers */
        char *content;

        data += 3;
        size -= 3;
        length = length < size ? length : size;
        content = malloc(before + sizeof magic + length);
        must(content != NULL);
        memcpy(content, &common, before);
        memcpy(content + before, &magic, sizeof magic);
        memcpy(content + before + sizeof magic, data, length);
        if (plain)
            fuzz_put(directory, FORKED_PAGES_FILE, data, length);
        else
            fuzz_put(directory, image->name, content, before + sizeof magic + length);
        written[choice] |= !plain;
        free(content);
        data += length;
        size -= length;
    }
}

static void check_result(int r, struct error *error)
{
    must(r <= 0);
    must((r < 0) == (error->code != NULL));
    must(r == 0 || (error->message && *error->message));
    error_done(error);
}

static void check_processes(void)
{
    struct criu_threads threads = CRIU_THREADS_INIT;
    struct error error = ERROR_INIT;
    const struct criu_labels_request labels = {
        .module = SECURITY_MODULE_SELINUX, .replace = true, .label = "u:r:t"};
    int r = criu_threads_read(directory, &threads, &error);

    check_result(r, &error);
    if (r < 0)
        return;
    for (size_t i = 0; i < threads.count; i++) {
        const struct criu_thread *thread = &threads.threads[i];

        must(thread->process > 0 && thread->thread > 0);
        must(thread->credentials.seccomp != 2 || thread->first_filter < threads.filter_count);
    }
    check_result(criu_images_check_deleted(directory, directory, &threads, &error), &error);
    check_result(criu_labels_prepare(directory, &labels, NULL, &error), &error);
    criu_threads_done(&threads);
}

static void read_files(void)
{
    struct open_descriptors descriptors = {0};
    struct criu_deleted_file *deleted = NULL;
    struct criu_file *files = NULL;
    struct error error = ERROR_INIT;
    size_t count = 0;
    char **names = NULL;

    if (criu_images_files(directory, &files, &count, NULL) == 0) {
        for (size_t i = 0; i < count; i++)
            must(files[i].name[0] == '/' && (i == 0 || strcmp(files[i - 1].name, files[i].name)));
        criu_files_free(files, count);
    }
    if (criu_images_file_names(directory, &names, NULL) == 0)
        criu_names_free(names);
    names = NULL;
    if (criu_images_ghost_names(directory, &names, NULL) == 0)
        criu_names_free(names);
    if (criu_images_deleted_files(directory, &deleted, &count, NULL) == 0)
        free(deleted);
    check_result(open_descriptors_read(directory, &descriptors, &error), &error);
    open_descriptors_done(&descriptors);
    check_result(criu_images_check_files(directory, 0, &error), &error);
    check_result(criu_images_check_settings(directory, &error), &error);
    check_result(criu_images_check_removed(directory, &error), &error);
    check_result(criu_images_check_namespaces(directory, true, &error), &error);
}

static void read_processes(void)
{
    static const pid_t processes[] = {1, 7, 8, 9};
    struct error error = ERROR_INIT;
    pid_t before = 0;

    for (size_t i = 0; i < sizeof processes / sizeof processes[0]; i++) {
        struct criu_memory_area *areas = NULL;
        uint64_t signals = 0;
        size_t count = 0;
        char *program = NULL;

        if (criu_images_writable_memory(directory, processes[i], &areas, &count, NULL) == 0)
            free(areas);
        if (criu_images_program(directory, processes[i], &program, NULL) == 0)
            free(program);
        (void)criu_images_pending_signals(directory, processes[i], &signals, NULL);
    }
    check_result(criu_images_free_ids(directory, 32768, 4, &before, &error), &error);
}

/* In the order of a restore (operations/restore/start-criu.c). */
static void change_images(void)
{
    struct memory_blocks *blocks = calloc(1, sizeof *blocks);
    struct error error = ERROR_INIT;
    struct fork_pool pool = {0};
    bool reserves = false;
    struct postponed_watches watches = {0};
    struct lowered_limit lowered[RLIM_NLIMITS] = {0};

    must(blocks != NULL);
    check_result(criu_images_fix_timers(directory, 1, &error), &error);
    check_result(criu_images_defer_state(directory, false, &reserves, &error), &error);
    check_result(criu_images_reserve(directory, blocks, &error), &error);
    check_result(criu_images_plan_fork_pool(directory, &pool, &error), &error);
    fork_pool_done(&pool);
    check_result(criu_images_fix_shared_files(directory, &error), &error);
    check_result(criu_images_fix_sessions(directory, true, &error), &error);
    check_result(criu_images_follow_volumes(directory, directory, &error), &error);
    check_result(criu_images_postpone_watches(directory, directory, &watches, &error), &error);
    postponed_watches_done(&watches);
    check_result(criu_images_lower_limits(directory, (rlim_t[RLIM_NLIMITS]){0}, lowered, &error),
                 &error);
    check_result(criu_images_choose_namespaces(directory, &error), &error);
    check_result(criu_images_forget_plugins(directory, &error), &error);
    free(blocks);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    write_images(data, size);
    read_files();
    read_processes();
    check_processes();
    change_images();
    return 0;
}
