/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/shared-files.h"

#include <errno.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/calls.h"
#include "host/criu/images/message.h"
#include "host/criu/images/open-descriptors.h"

struct entry {
    const uint8_t *message;
    uint8_t *changed; /* NULL, or the message that replaces it */
    size_t length;
    uint32_t file;
    uint32_t socket, peer; /* inodes of a connected unix socket and its peer; 0: another file */
    bool watches;          /* an epoll instance that watches files */
};

struct arrangement {
    int directory;
    struct image image;
    size_t head; /* bytes before the first entry */
    struct entry *entries;
    size_t count;
    struct open_descriptors descriptors;
    bool changed;
};

static void arrangement_done(struct arrangement *arrangement)
{
    for (size_t i = 0; i < arrangement->count; i++)
        free(arrangement->entries[i].changed);
    free(arrangement->entries);
    open_descriptors_done(&arrangement->descriptors);
    image_done(&arrangement->image);
}

static int refuse_files_image(struct error *error)
{
    return error_set(error, "criu-images", EBADMSG, "Can't decode files.img");
}

static int read_file_entries(struct arrangement *arrangement, bool *ret_needed, struct error *error)
{
    const uint8_t *message;
    size_t length;
    int more;

    while ((more = image_next(&arrangement->image, &message, &length)) != 0) {
        CLEANUP(image_free_message)
        Criu__FileEntry *file = more > 0 ? criu__file_entry__unpack(NULL, length, message) : NULL;
        struct entry entry = {.message = message, .length = length};

        if (!file)
            return refuse_files_image(error);
        entry.file = file->id;
        entry.watches = file->epoll && file->epoll->n_watched > 0;
        if (file->unix_socket && file->unix_socket->peer) {
            entry.socket = file->unix_socket->inode;
            entry.peer = file->unix_socket->peer;
        }
        if (ARRAY_GROW(arrangement->entries, arrangement->count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many open files");
        arrangement->entries[arrangement->count++] = entry;
        *ret_needed |= entry.watches || entry.peer;
    }
    return 0;
}

/* A connected unix socket, and its index among the entries of files.img. */
struct connected_socket {
    uint32_t socket, peer; /* inodes */
    size_t at;
};

static int compare_connected_sockets(const void *a, const void *b)
{
    const struct connected_socket *x = a, *y = b;

    return (x->socket > y->socket) - (x->socket < y->socket);
}

static void order_socket_pair(struct arrangement *arrangement, size_t first, size_t second)
{
    struct entry *entries = arrangement->entries;
    const struct open_descriptor *a =
        open_descriptors_lowest(&arrangement->descriptors, entries[first].file);
    const struct open_descriptor *b =
        open_descriptors_lowest(&arrangement->descriptors, entries[second].file);

    /* CRIU restores the later entry first, so that has to be the one of the lower process. */
    if (a && b && a->process < b->process) {
        struct entry other = entries[first];

        entries[first] = entries[second];
        entries[second] = other;
        arrangement->changed = true;
    }
}

static void order_socket_pairs(struct arrangement *arrangement)
{
    CLEANUP(free_ptr)
    struct connected_socket *connected = allocate((arrangement->count + 1) * sizeof *connected);
    size_t count = 0;

    for (size_t i = 0; i < arrangement->count; i++) {
        const struct entry *entry = &arrangement->entries[i];

        if (entry->peer)
            connected[count++] = (struct connected_socket){entry->socket, entry->peer, i};
    }
    qsort(connected, count, sizeof *connected, compare_connected_sockets);
    for (size_t i = 0; i < count; i++) {
        const struct connected_socket key = {.socket = connected[i].peer};
        const struct connected_socket *peer =
            bsearch(&key, connected, count, sizeof key, compare_connected_sockets);

        if (peer && peer->peer == connected[i].socket && connected[i].at < peer->at)
            order_socket_pair(arrangement, connected[i].at, peer->at);
    }
}

/* Lets the owner add a watched descriptor by epoll_ctl(2) just before it runs. */
static int add_later(const struct arrangement *arrangement, const struct open_descriptor *owner,
                     const Criu__Watched *watched, struct error *error)
{
    struct epoll_event event = {.events = watched->events, .data.u64 = watched->data};
    struct call_record call = {
        .process = owner->process,
        .number = SYS_epoll_ctl,
        .arguments = {(int64_t)owner->descriptor, EPOLL_CTL_ADD, (int64_t)watched->descriptor},
        .data_at = 3,
    };

    memcpy(call.data, &event, sizeof event);
    return criu_images_add_call(arrangement->directory, &call, error);
}

/* Whether a descriptor means the same file in processes `a` and `b`. True also when it is closed in
 * `a`. */
static bool descriptor_matches(const struct arrangement *arrangement, uint32_t a, uint32_t b,
                               uint32_t descriptor)
{
    const struct open_descriptor *x =
        open_descriptors_find(&arrangement->descriptors, a, descriptor);
    const struct open_descriptor *y =
        open_descriptors_find(&arrangement->descriptors, b, descriptor);

    return !x || (y && x->file == y->file);
}

/* Removes the watched descriptors from an epoll instance that CRIU would add wrongly. */
static int defer_watches(struct arrangement *arrangement, struct entry *entry, struct error *error)
{
    const struct open_descriptor *owner =
        open_descriptors_first(&arrangement->descriptors, entry->file);
    const struct open_descriptor *lowest =
        open_descriptors_lowest(&arrangement->descriptors, entry->file);
    CLEANUP(image_free_message) Criu__FileEntry *file = NULL;
    size_t kept = 0, count;
    int r = 0;

    /* CRIU adds the watched files in the lowest process, by the descriptors of the owner. */
    if (!owner || owner->process == lowest->process)
        return 0;
    file = criu__file_entry__unpack(NULL, entry->length, entry->message);
    if (!file)
        return refuse_files_image(error);
    count = file->epoll->n_watched;
    for (size_t i = 0; r == 0 && i < count; i++) {
        Criu__Watched *watched = file->epoll->watched[i];

        if (descriptor_matches(arrangement, owner->process, lowest->process, watched->descriptor)) {
            /* A swap keeps the removed entries in the array, so that they are freed, too. */
            file->epoll->watched[i] = file->epoll->watched[kept];
            file->epoll->watched[kept++] = watched;
        } else {
            r = add_later(arrangement, owner, watched, error);
        }
    }
    if (r == 0 && kept < count) {
        file->epoll->n_watched = kept;
        entry->changed = allocate(criu__file_entry__get_packed_size(file) + 1);
        entry->length = criu__file_entry__pack(file, entry->changed);
        file->epoll->n_watched = count;
        arrangement->changed = true;
    }
    return r;
}

static int write_files_image(const struct arrangement *arrangement, struct error *error)
{
    CLEANUP(buffer_done) struct buffer out = BUFFER_INIT(IMAGE_MAXIMUM);
    int r = buffer_append(&out, arrangement->image.data, arrangement->head);

    for (size_t i = 0; r == 0 && i < arrangement->count; i++) {
        const struct entry *entry = &arrangement->entries[i];

        r = image_append(&out, entry->changed ? entry->changed : entry->message, entry->length);
    }
    return r < 0 ? error_set(error, "system", r, "Can't change files.img")
                 : image_replace_files(arrangement->directory, &out, error);
}

int criu_images_fix_shared_files(int directory, struct error *error)
{
    CLEANUP(arrangement_done) struct arrangement arrangement = {.directory = directory};
    bool needed = false;
    int r = image_open(directory, "files.img", MAGIC_FILES, &arrangement.image, error);

    if (r < 0)
        return r;
    arrangement.head = arrangement.image.at;
    r = read_file_entries(&arrangement, &needed, error);
    if (r < 0 || !needed)
        return r;
    r = open_descriptors_read(directory, &arrangement.descriptors, error);
    if (r < 0)
        return r;
    order_socket_pairs(&arrangement);
    for (size_t i = 0; r == 0 && i < arrangement.count; i++) {
        if (arrangement.entries[i].watches)
            r = defer_watches(&arrangement, &arrangement.entries[i], error);
    }
    return r == 0 && arrangement.changed ? write_files_image(&arrangement, error) : r;
}
