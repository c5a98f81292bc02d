/* SPDX-License-Identifier: Apache-2.0 */
/* The object store: an entry of a board is a tag, whose document has the text. */
#include <errno.h>

#include "base/basic/interrupt.h"
#include "data/store/object-keys.h"

char *object_board_prefix(enum board_kind kind, const char *name)
{
    return hashed_prefix(kind == BOARD_GROUP ? BOARD_PREFIX "group." : BOARD_PREFIX "snapshot.",
                         name);
}

static char *entry_tag(const struct board *board, const char *name)
{
    CLEANUP(free_ptr) char *prefix = object_board_prefix(board->kind, board->name);
    CLEANUP(free_ptr) char *hashed = hashed_prefix(prefix, name);

    return text_format("%sentry", hashed);
}

static int write_entry_tag(const struct board *board, const char *name, const char *text)
{
    struct object_store *store = as_object_store(board->store);
    CLEANUP(artifact_done) struct artifact entry = {.kind = KIND_BOARD};
    CLEANUP(free_ptr) char *tag = entry_tag(board, name);
    const struct keyring *keyring;
    int r = object_keyring(store, &keyring, NULL);

    if (r == 0)
        r = object_connect(store, NULL);
    if (r < 0)
        return r;
    if (!text)
        return tag_give_up(store, tag, KIND_BOARD, NULL);
    if (keyring->encryption_count > 0 && !keyring->current)
        return -ENOKEY;
    entry.token = artifact_token_new();
    entry.date = transfer_date(store->transfer);
    entry.id = text_copy(board->name);
    entry.text = keyring->current ? board_text_encrypt(keyring, store->keys.tenant, tag, text)
                                  : text_copy(text);
    return tag_write(store, tag, &entry, NULL);
}

/* Boards ignore interruptions, because a member of a group that is interrupted has to notify the
 * others. So a request that one has ended is made again, with a limit on its time. */
int object_board_put(const struct board *board, const char *name, const char *text)
{
    struct object_store *store = as_object_store(board->store);
    int r = interrupt_check(NULL) < 0 ? -EINTR : write_entry_tag(board, name, text);

    if (r < 0 && interrupt_check(NULL) < 0) {
        unsigned former = object_limit_wait(store, CLEANUP_SECONDS);

        r = write_entry_tag(board, name, text);
        (void)object_limit_wait(store, former);
    }
    return r;
}

static char *take_entry_text(const struct object_store *store, struct tag *tag)
{
    const struct keyring *keyring;

    if (tag->artifact.kind != KIND_BOARD || !tag->artifact.text ||
        object_keyring(store, &keyring, NULL) < 0)
        return NULL;
    return keyring->encryption_count > 0
               ? board_text_decrypt(keyring, store->keys.tenant, tag->name, tag->artifact.text)
               : STEAL_PTR(tag->artifact.text);
}

void object_board_list(const struct board *board, const char *const *names, size_t count,
                       char **ret_texts)
{
    struct object_store *store = as_object_store(board->store);
    CLEANUP(tag_list_done) struct tag_list tags = TAG_LIST_INIT;

    for (size_t i = 0; i < count; i++)
        tag_list_add(&tags, entry_tag(board, names[i]));
    if (tags_read(store, &tags, NULL) < 0 && interrupt_check(NULL) < 0) {
        unsigned former = object_limit_wait(store, CLEANUP_SECONDS);

        (void)tags_read(store, &tags, NULL);
        (void)object_limit_wait(store, former);
    }
    for (size_t i = 0; i < count; i++)
        ret_texts[i] = take_entry_text(store, &tags.tags[i]);
}
