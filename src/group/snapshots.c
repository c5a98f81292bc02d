/* SPDX-License-Identifier: Apache-2.0 */
#include "group/snapshots.h"

#include "basic/json-member.h"
#include "basic/text.h"
#include "image/layout.h"
#include "image/snapshot.h"

int group_record_read(const json_t *manifest, struct group_record *ret_record, struct error *error)
{
    const json_t *group = json_object_get(manifest, "group");
    struct group_record record = {.name = json_member_text(group, "name"),
                                  .session = json_member_text(group, "session"),
                                  .versions = json_object_get(group, "versions"),
                                  .connections = json_object_get(group, "connections")};
    json_int_t rank = json_integer_value(json_object_get(group, "rank"));
    size_t size = json_array_size(record.versions);
    bool valid = rank >= 0 && (size_t)rank < size && size <= GROUP_SIZE_MAXIMUM &&
                 snapshot_id_check(record.name, NULL) == 0;

    for (size_t i = 0; valid && i < size; i++)
        valid = json_is_string(json_array_get(record.versions, i));
    if (group && !valid)
        return error_set(error, "snapshot-manifest", EBADMSG, "The manifest has an invalid group");
    record.member = (struct group_member){.rank = (unsigned)rank, .size = (unsigned)size};
    *ret_record = record;
    return 0;
}

int group_check_snapshots(struct store *store, const struct group_record *record,
                          struct error *error)
{
    for (unsigned rank = 0; rank < record->member.size; rank++) {
        CLEANUP(free_ptr) char *id = group_member_id(record->name, rank);
        CLEANUP(free_ptr)
        char *reference =
            text_format("%s@%s", id, json_string_value(json_array_get(record->versions, rank)));
        CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
        CLEANUP(error_done) struct error own = ERROR_INIT;
        int r = store_materialize(store, reference, -1, &snapshot, &own);
        const json_t *other = r < 0 ? NULL : json_object_get(snapshot_manifest(snapshot), "group");

        if (r < 0 && !error_is(&own, "snapshot-missing")) {
            error_move(error, &own);
            return r;
        }
        if (r < 0 || !text_equal(json_member_text(other, "session"), record->session))
            return error_set(error, "group-incomplete", 0, "The snapshot %s of the group '%s' %s",
                             reference, record->name,
                             r < 0 ? "does not exist" : "is from another checkpoint");
    }
    return 0;
}

bool group_is_incomplete(struct store *store, const char *reference)
{
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    struct group_record record;

    return store_materialize(store, reference, -1, &snapshot, NULL) == 0 &&
           group_record_read(snapshot_manifest(snapshot), &record, NULL) == 0 &&
           group_check_snapshots(store, &record, &error) < 0 &&
           error_is(&error, "group-incomplete");
}
