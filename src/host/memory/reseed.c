/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/reseed.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/uio.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "host/criu/images/memory.h"
#include "host/memory/twister.h"

struct reseeded_process {
    const struct memory_process *process;
    struct criu_memory_area *areas;
    size_t area_count;
    int refusal; /* the errno of a change that has failed */
};

/* Clears a flag, or replaces a twister if there is a salt. */
static int change_generator(struct reseeded_process *target, const json_t *address,
                            const char *salt, struct error *error)
{
    struct twister state = {0};
    const uint64_t start = (uint64_t)json_integer_value(address);
    const size_t size = salt ? sizeof state : sizeof(uint32_t);
    const struct iovec local = {&state, size}, remote = {(void *)(uintptr_t)start, size};
    const pid_t pid = target->process->pid;
    ssize_t n = (ssize_t)size;

    /* CRIU still has code and data in the process, and more rights than the copy will have. */
    if (!criu_memory_contains(target->areas, target->area_count, start, size))
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest names a random generator outside the memory of process %d",
                         (int)target->process->inner);
    if (salt) {
        n = process_vm_readv(pid, &local, 1, &remote, 1, 0);
        twister_derive(&state, salt);
    }
    if (n == (ssize_t)size)
        n = process_vm_writev(pid, &local, 1, &remote, 1, 0);
    if (n != (ssize_t)size)
        target->refusal = n < 0 ? errno : EFAULT;
    return 0;
}

static int reseed_process(const struct reseed_request *request, const json_t *entry,
                          const char *salt, struct similar_notes *notes, struct error *error)
{
    const json_int_t inner = json_integer_value(json_object_get(entry, "pid"));
    const json_t *flags = json_object_get(entry, "flags");
    const json_t *twisters = json_object_get(entry, "twisters");
    struct reseeded_process target = {0};
    int r;

    for (size_t i = 0; i < request->count; i++) {
        if (request->processes[i].inner == inner)
            target.process = &request->processes[i];
    }
    if (!target.process)
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest names random generators of a process that is not there");
    r = criu_images_private_memory(request->images, target.process->inner, &target.areas,
                                   &target.area_count, error);
    for (size_t i = 0; r == 0 && i < json_array_size(flags); i++)
        r = change_generator(&target, json_array_get(flags, i), NULL, error);
    for (size_t i = 0; r == 0 && i < json_array_size(twisters); i++)
        r = change_generator(&target, json_array_get(twisters, i), salt, error);
    free(target.areas);
    if (target.refusal != 0)
        similar_notes_add(notes,
                          "process %d may draw the same numbers from OpenSSL and Python's random "
                          "as in other copies, because its memory can't be changed (%s)",
                          (int)inner, strerror(target.refusal));
    return r;
}

/* Older releases did not look for generators, and it would take too long now. */
static void report_older_snapshot(const struct reseed_request *request)
{
    bool openssl = false, python = false;

    for (size_t i = 0; i < request->count; i++) {
        CLEANUP(mapping_table_done) struct mapping_table table = MAPPING_TABLE_INIT;

        (void)mapping_table_read(request->processes[i].pid, &table, NULL);
        for (size_t k = 0; k < table.count; k++) {
            const char *name = strrchr(table.mappings[k].name, '/');

            openssl |= name && text_starts_with(name, "/libcrypto");
            python |= name && strstr(name, "python");
        }
    }
    if (openssl || python)
        reporter_notef(request->reporter,
                       "an older release has taken this snapshot, so all copies may draw the same "
                       "numbers from random generators of %s%s%s [randomness-shared]",
                       openssl ? "OpenSSL" : "", openssl && python ? " and " : "",
                       python ? "Python's random" : "");
}

int reseed_processes(const struct reseed_request *request, struct error *error)
{
    CLEANUP(free_ptr) char *salt = NULL;
    struct similar_notes notes = {0};
    unsigned char bytes[16];
    int r = 0;

    if (!request->list) {
        report_older_snapshot(request);
        return 0;
    }
    if (!json_is_array(request->list) || json_array_size(request->list) > request->count)
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has an invalid " RESEED_MEMBER);
    if (getrandom(bytes, sizeof bytes, 0) != sizeof bytes)
        return error_set(error, "system", errno, "Can't get random bytes");
    salt = request->salt ? text_copy(request->salt) : text_encode_hex(bytes, sizeof bytes);
    for (size_t i = 0; r == 0 && i < json_array_size(request->list); i++)
        r = reseed_process(request, json_array_get(request->list, i), salt, &notes, error);
    similar_notes_report(&notes, request->reporter, "randomness-shared");
    return r;
}
