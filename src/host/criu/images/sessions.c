/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/sessions.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/calls.h"
#include "host/criu/images/message.h"
#include "host/criu/inside/quirks/subreapers.h"

enum { STATE_DEAD = 2 /* compel/include/uapi/task-state.h */, FIRST_FREE = 300 };

struct member {
    Criu__ProcessEntry *entry;
    size_t parent;  /* index of the parent; the root has its own */
    uint32_t files; /* id of its descriptor table */
    bool ended;     /* a zombie: it has ended and was not reaped */
    bool adopts;    /* it is a subreaper in the snapshot */
    bool must_adopt;
    bool made; /* it is a helper that was added here */
    bool written;
};

struct session_tree {
    int directory;
    struct member *members; /* the root is the first */
    size_t count;
    uint32_t last_files, free_pid;
    bool changed;
};

static void tree_done(struct session_tree *tree)
{
    for (size_t i = 0; i < tree->count; i++)
        criu__process_entry__free_unpacked(tree->members[i].entry, NULL);
    free(tree->members);
}

static int refuse_process_list(struct error *error)
{
    return error_set(error, "criu-images", EBADMSG, "Can't decode pstree.img");
}

static size_t find_member(const struct session_tree *tree, uint32_t pid)
{
    size_t i = 0;

    while (i < tree->count && tree->members[i].entry->pid != pid)
        i++;
    return i;
}

static int read_member_core(const struct session_tree *tree, struct member *member,
                            struct error *error)
{
    CLEANUP(image_free_message) Criu__Core *core = NULL;
    int r = image_read_core(tree->directory, member->entry->pid, &core, error);

    if (r < 0)
        return r;
    if (!core->task)
        return error_set(error, "criu-images", EBADMSG, "Can't decode core-%u.img",
                         member->entry->pid);
    member->ended = core->task->state == STATE_DEAD;
    member->adopts = core->task->adopts;
    return 0;
}

static int add_member(struct session_tree *tree, Criu__ProcessEntry *entry, struct error *error)
{
    struct member member = {.entry = entry, .parent = find_member(tree, entry->parent)};
    bool repeated = find_member(tree, entry->pid) < tree->count;

    if (repeated || (tree->count > 0 && member.parent == tree->count)) {
        criu__process_entry__free_unpacked(entry, NULL);
        return refuse_process_list(error);
    }
    if (ARRAY_GROW(tree->members, tree->count) < 0) {
        criu__process_entry__free_unpacked(entry, NULL);
        return error_set(error, "out-of-memory", ENOMEM, "Too many processes");
    }
    tree->members[tree->count++] = member;
    return 0;
}

static int read_session_tree(struct session_tree *tree, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_message) Criu__ProcessEntry *process = NULL;
    int more, r = image_open(tree->directory, "pstree.img", MAGIC_TREE, &image, error);

    while (r == 0 && (more = image_next_process(&image, &process)) != 0) {
        r = more > 0 ? add_member(tree, STEAL_PTR(process), error) : refuse_process_list(error);
        if (r == 0)
            r = read_member_core(tree, &tree->members[tree->count - 1], error);
    }
    return r;
}

static bool is_ancestor(const struct session_tree *tree, size_t above, size_t member)
{
    while (member != 0 && member != above)
        member = tree->members[member].parent;
    return member == above;
}

/* Whether CRIU can restore a process in its session: it is the session's leader, has the session of
 * its parent, or descends from the leader. */
static bool can_be_restored(const struct session_tree *tree, size_t i)
{
    const struct member *member = &tree->members[i];
    const Criu__ProcessEntry *parent = tree->members[member->parent].entry;
    size_t leader = find_member(tree, member->entry->session);

    return i == 0 || member->entry->session == member->entry->pid ||
           member->entry->session == parent->session || member->parent == 0 ||
           member->entry->session == 0 ||
           (leader < tree->count && is_ancestor(tree, leader, member->parent));
}

static bool is_id_in_use(const struct session_tree *tree, uint32_t pid)
{
    for (size_t i = 0; i < tree->count; i++) {
        const Criu__ProcessEntry *entry = tree->members[i].entry;

        if (entry->pid == pid || entry->group == pid || entry->session == pid)
            return true;
        for (size_t j = 0; j < entry->n_threads; j++) {
            if (entry->threads[j] == pid)
                return true;
        }
    }
    return false;
}

/* Chooses an id for a helper. */
static uint32_t choose_pid(struct session_tree *tree)
{
    /* The id must also be free in this pid namespace, because the tree may be restored into it. */
    do {
        tree->free_pid++;
    } while (is_id_in_use(tree, tree->free_pid) || kill((pid_t)tree->free_pid, 0) == 0);
    return tree->free_pid;
}

/* Adds a helper: an ended process below `parent`. */
static int make_member(struct session_tree *tree, uint32_t pid, size_t parent, uint32_t session,
                       uint32_t group, struct error *error)
{
    /* Freed with the entries that protobuf-c has allocated. */
    Criu__ProcessEntry *entry = malloc(sizeof *entry);
    int r;

    if (!entry)
        return error_set(error, "out-of-memory", ENOMEM, "Too many processes");
    criu__process_entry__init(entry);
    entry->pid = pid;
    entry->parent = tree->members[parent].entry->pid;
    entry->session = session;
    entry->group = group;
    entry->threads = malloc(sizeof *entry->threads);
    if (entry->threads)
        entry->threads[entry->n_threads++] = pid;
    r = add_member(tree, entry, error);
    if (r < 0)
        return r;
    tree->members[tree->count - 1].ended = true;
    tree->members[tree->count - 1].made = true;
    return 0;
}

/* Finds or adds the process that forks an orphan into its session. */
static int find_birthplace(struct session_tree *tree, size_t orphan, size_t *ret,
                           struct error *error)
{
    uint32_t session = tree->members[orphan].entry->session;
    size_t leader = find_member(tree, session);
    int r;

    if (leader == tree->count) {
        /* A session has the id of its leader, so the helper gets this id. */
        r = make_member(tree, session, tree->members[orphan].parent, session, session, error);
    } else if (tree->members[leader].made) {
        *ret = leader;
        return 0;
    } else {
        r = make_member(tree, choose_pid(tree), leader, session, tree->members[leader].entry->group,
                        error);
    }
    *ret = tree->count - 1;
    return r;
}

static void join_parent(struct session_tree *tree, size_t i)
{
    Criu__ProcessEntry *entry = tree->members[i].entry;
    const Criu__ProcessEntry *parent = tree->members[tree->members[i].parent].entry;

    /* A zombie has no memory, and its session does not matter any more. So it gets the session of
     * its parent. */
    entry->session = parent->session;
    entry->group = parent->group;
}

/* Moves an orphan below a process that is in the right session. */
static int move_orphan(struct session_tree *tree, size_t orphan, struct error *error)
{
    size_t adopter = tree->members[orphan].parent, birthplace = 0;
    int r;

    tree->changed = true;
    if (tree->members[orphan].ended) {
        join_parent(tree, orphan);
        return 0;
    }
    r = find_birthplace(tree, orphan, &birthplace, error);
    if (r < 0)
        return r;
    /* No process can inherit a session from its own descendant. The tree would become a circle. */
    if (is_ancestor(tree, orphan, birthplace))
        return error_set(error, "criu-images", EBADMSG,
                         "pstree.img: process %u is in the session of a descendant",
                         tree->members[orphan].entry->pid);
    tree->members[adopter].must_adopt = true;
    tree->members[orphan].parent = birthplace;
    tree->members[orphan].entry->parent = tree->members[birthplace].entry->pid;
    return 0;
}

/* Finds the subreaper that adopts the children of an ended process. */
static size_t find_adopter(const struct session_tree *tree, size_t ended)
{
    size_t i = tree->members[ended].parent;

    while (i != 0 && !tree->members[i].adopts && !tree->members[i].must_adopt)
        i = tree->members[i].parent;
    return i;
}

static int move_orphans(struct session_tree *tree, struct error *error)
{
    size_t count = tree->count;
    CLEANUP(free_ptr) size_t *adopters = allocate((count + 1) * sizeof *adopters);
    int r = 0;

    for (size_t i = 0; i < count; i++)
        adopters[i] = tree->members[i].parent;
    for (size_t i = 0; r == 0 && i < count; i++) {
        if (!can_be_restored(tree, i))
            r = move_orphan(tree, i, error);
    }
    /* When a helper ends, the kernel gives its child to the nearest subreaper above. That has to be
     * the process that has adopted the child before. */
    for (size_t i = 0; r == 0 && i < count; i++) {
        if (tree->members[i].parent != adopters[i] &&
            find_adopter(tree, tree->members[i].parent) != adopters[i])
            r = error_set(error, "session-divided", EOPNOTSUPP,
                          "Process %u is in session %u, whose members have different parents",
                          tree->members[i].entry->pid, tree->members[i].entry->session);
    }
    return r;
}

/* Gives a helper the namespaces of its parent, and an empty descriptor table. */
static int write_ended_ids(struct session_tree *tree, const struct member *made,
                           struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("ids-%u.img", made->entry->pid);
    CLEANUP(image_free_message) Criu__KernelIds *ids = NULL;
    int r = image_read_ids(tree->directory, tree->members[made->parent].entry->pid, &ids, error);

    if (r < 0)
        return r;
    ids->files = ++tree->last_files;
    return image_check_write(image_write_message(tree->directory, name, MAGIC_IDS, &ids->base),
                             name, error);
}

static int write_ended_core(const struct session_tree *tree, const struct member *made,
                            struct error *error)
{
    Criu__TaskCore task = CRIU__TASK_CORE__INIT;
    Criu__Core core = CRIU__CORE__INIT;

    core.machine = 1; /* x86-64 */
    core.has_machine = true;
    core.task = &task;
    task.has_state = task.has_exit_code = task.has_personality = task.has_flags = task.has_blocked =
        true;
    task.state = STATE_DEAD;
    task.name = (char *)(uintptr_t) "session";
    return image_write_core(tree->directory, made->entry->pid, &core, error);
}

static int write_ended_process(struct session_tree *tree, const struct member *made,
                               struct error *error)
{
    /* The program does not know the helper, so the parent must reap it before the program runs. */
    const struct call_record reap = {.process = tree->members[made->parent].entry->pid,
                                     .number = SYS_wait4,
                                     .arguments = {(int64_t)made->entry->pid},
                                     .data_at = CALL_NO_DATA};
    int r = write_ended_ids(tree, made, error);

    if (r == 0)
        r = write_ended_core(tree, made, error);
    return r < 0 ? r : criu_images_add_call(tree->directory, &reap, error);
}

/* Writes the parent of a process before the process itself, as CRIU needs it. */
static int append_member(struct session_tree *tree, size_t i, struct buffer *out)
{
    struct member *member = &tree->members[i];
    int r = 0;

    if (member->written)
        return 0;
    member->written = true;
    if (i != 0)
        r = append_member(tree, member->parent, out);
    return r < 0 ? r : image_append_message(out, &member->entry->base);
}

static int write_tree_image(struct session_tree *tree, struct error *error)
{
    const uint32_t magic[] = {MAGIC_COMMON, MAGIC_TREE};
    CLEANUP(buffer_done) struct buffer out = BUFFER_INIT(256 << 20);
    int r = buffer_append(&out, magic, sizeof magic);

    for (size_t i = 0; r == 0 && i < tree->count; i++)
        r = append_member(tree, i, &out);
    if (r == 0)
        r = file_write_atomic(tree->directory, "pstree.img", out.data, out.length);
    return r < 0 ? error_set(error, r == -ENOSPC ? "disk-full" : "system", r,
                             "Can't change pstree.img")
                 : 0;
}

static int write_session_tree(struct session_tree *tree, struct error *error)
{
    int r = write_tree_image(tree, error);

    for (size_t i = 0; r == 0 && i < tree->count; i++) {
        const struct member *member = &tree->members[i];
        /* For a process that is a subreaper only during the restore, to get its orphans back. */
        const struct call_record stop = {.process = member->entry->pid,
                                         .number = SYS_prctl,
                                         .arguments = {PR_SET_CHILD_SUBREAPER, 0},
                                         .data_at = CALL_NO_DATA};

        if (member->made)
            r = write_ended_process(tree, member, error);
        else if (member->must_adopt && !member->adopts)
            r = criu_images_add_call(tree->directory, &stop, error);
    }
    return r;
}

/* Lists the subreapers, which get their role early (host/criu/inside/quirks/subreapers.h). Without
 * it, orphans that CRIU restores by itself would go to the first process of the pid namespace, too.
 */
static int write_subreapers(const struct session_tree *tree, struct error *error)
{
    CLEANUP(buffer_done) struct buffer ids = BUFFER_INIT(64 << 20);
    int r = 0;

    for (size_t i = 0; r == 0 && i < tree->count; i++) {
        const struct member *member = &tree->members[i];

        if (member->adopts || member->must_adopt)
            r = buffer_append(&ids, &member->entry->pid, sizeof member->entry->pid);
    }
    if (r == 0 && ids.length > 0)
        r = file_write_atomic(tree->directory, SUBREAPERS_FILE, ids.data, ids.length);
    return image_check_write(r, SUBREAPERS_FILE, error);
}

/* Finds the highest id of a descriptor table. Helpers get higher ones. */
static int find_last_files(struct session_tree *tree, struct error *error)
{
    for (size_t i = 0; i < tree->count; i++) {
        CLEANUP(image_free_message) Criu__KernelIds *ids = NULL;
        int r;

        if (tree->members[i].ended)
            continue;
        r = image_read_ids(tree->directory, tree->members[i].entry->pid, &ids, error);
        if (r < 0)
            return r;
        if (ids->files > tree->last_files)
            tree->last_files = ids->files;
    }
    return 0;
}

int criu_images_fix_sessions(int directory, bool change, struct error *error)
{
    CLEANUP(tree_done) struct session_tree tree = {.directory = directory, .free_pid = FIRST_FREE};
    int r = read_session_tree(&tree, error);

    if (r == 0)
        r = move_orphans(&tree, error);
    if (r < 0 || !change)
        return r;
    if (tree.changed) {
        r = find_last_files(&tree, error);
        if (r == 0)
            r = write_session_tree(&tree, error);
    }
    return r < 0 ? r : write_subreapers(&tree, error);
}
