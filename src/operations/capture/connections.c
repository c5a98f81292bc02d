/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/connections.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/major.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/descriptors.h"
#include "base/proc/sockets.h"
#include "base/proc/terminals.h"
#include "data/format/manifest.h"
#include "host/criu/images/outputs.h"
#include "operations/capture/source.h"

enum { TERMINALS_MAXIMUM = 1 << 10 };

/* The services of a machine and programs of a desktop write to it what they print. */
#define JOURNAL_SOCKET "/run/systemd/journal/stdout"

struct socket_use {
    uint64_t inode;
    int fd;
};

struct pipe_use {
    uint64_t inode;
    /* The ends that are open in the tree. A descriptor for both directions is no evidence of
     * either: it comes from a program that has opened /dev/stdout. */
    bool read_end, write_end;
    bool writes; /* the tree can write to it */
    bool shared; /* another process outside the tree also has it open */
};

/* Open files of the tree whose other end may be outside. */
struct open_files {
    struct pipe_use *pipes;
    size_t pipe_count;
    struct socket_use *sockets;
    size_t socket_count;
    struct descriptor *terminals; /* each terminal once; `target` is NULL */
    size_t terminal_count;
    /* /dev/tty, which stands for the controlling terminal of each process that has it open */
    struct descriptor controlling;
    dev_t controlled; /* that terminal; 0: they have different ones */
    /* a descriptor of each of the source's outputs, at the index of its stream, or zeros */
    struct descriptor outputs[STDERR_FILENO + 1];
    bool masters[TERMINALS_MAXIMUM]; /* terminals whose master is open in the tree */
};

static void open_files_done(struct open_files *files)
{
    free(files->pipes);
    free(files->sockets);
    free(files->terminals);
}

static int too_many_open_files(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "Too many open files in the tree");
}

static int add_pipe(struct open_files *files, const struct descriptor *descriptor,
                    struct error *error)
{
    unsigned mode = descriptor->flags & O_ACCMODE;
    struct pipe_use *use = NULL;

    for (size_t i = 0; i < files->pipe_count && !use; i++) {
        if (files->pipes[i].inode == descriptor->inode)
            use = &files->pipes[i];
    }
    if (!use) {
        if (ARRAY_GROW(files->pipes, files->pipe_count) < 0)
            return too_many_open_files(error);
        use = &files->pipes[files->pipe_count++];
        *use = (struct pipe_use){.inode = descriptor->inode};
    }
    use->read_end |= mode == O_RDONLY;
    use->write_end |= mode == O_WRONLY;
    use->writes |= mode != O_RDONLY;
    return 0;
}

/* /proc/<pid>/fdinfo of a terminal master has the number of its slave ("tty-index"). */
static void note_terminal_master(struct open_files *files, pid_t pid, int fd)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/fdinfo/%d", (int)pid, fd);
    CLEANUP(free_ptr) char *text = NULL;
    const char *index;

    if (file_read(AT_FDCWD, path, 65536, &text, NULL) < 0)
        return;
    index = strstr(text, "tty-index:");
    if (index) {
        unsigned long number = strtoul(index + strlen("tty-index:"), NULL, 10);

        if (number < TERMINALS_MAXIMUM)
            files->masters[number] = true;
    }
}

static int add_terminal(struct open_files *files, const struct process *process,
                        const struct descriptor *descriptor, struct error *error)
{
    note_terminal_master(files, process->pid, descriptor->fd);
    if (descriptor->device_number == makedev(TTYAUX_MAJOR, 0)) {
        bool same = !files->controlling.device_number || files->controlled == process->terminal;

        files->controlled = same ? process->terminal : 0;
        files->controlling = *descriptor;
        files->controlling.target = NULL;
    }
    /* The name of a pseudo terminal is deleted when its master is closed. CRIU restores such a
     * terminal as a closed one. */
    if (pseudo_terminal_number(descriptor->device_number) < 0 || descriptor->deleted)
        return 0;
    for (size_t i = 0; i < files->terminal_count; i++) {
        if (files->terminals[i].device_number == descriptor->device_number)
            return 0;
    }
    if (ARRAY_GROW(files->terminals, files->terminal_count) < 0)
        return too_many_open_files(error);
    files->terminals[files->terminal_count] = *descriptor;
    files->terminals[files->terminal_count++].target = NULL;
    return 0;
}

static int add_descriptor(struct open_files *files, const struct process *process,
                          const struct descriptor *descriptor, struct error *error)
{
    switch (descriptor->kind) {
    case DESCRIPTOR_PIPE:
        return add_pipe(files, descriptor, error);
    case DESCRIPTOR_TERMINAL:
        return add_terminal(files, process, descriptor, error);
    case DESCRIPTOR_SOCKET:
        if (ARRAY_GROW(files->sockets, files->socket_count) < 0)
            return too_many_open_files(error);
        files->sockets[files->socket_count++] =
            (struct socket_use){.inode = descriptor->inode, .fd = descriptor->fd};
        return 0;
    default:
        return 0;
    }
}

static int add_descriptors(const struct capture_source *source, size_t index,
                           struct open_files *files, struct error *error)
{
    const struct process *process = &source->tree.processes[index];
    CLEANUP(descriptor_table_done) struct descriptor_table table = DESCRIPTOR_TABLE_INIT;
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r;

    if (process->state == 'Z')
        return 0;
    r = descriptor_table_read(process->pid, &table, &failure);
    /* The tree still runs, so any process except its root may have ended meanwhile. */
    if (r < 0 && index > 0 && error_is(&failure, "process-gone"))
        return 0;
    if (r < 0) {
        error_move(error, &failure);
        return r;
    }
    for (size_t i = 0; r == 0 && i < table.count; i++) {
        const struct descriptor *descriptor = &table.descriptors[i];
        const int stream =
            source->workload ? outputs_find(&source->workload->outputs, descriptor) : -1;

        if (stream < 0) {
            r = add_descriptor(files, process, descriptor, error);
            continue;
        }
        files->outputs[stream] = *descriptor;
        files->outputs[stream].target = NULL;
    }
    return r;
}

static void note_shared_pipe(struct open_files *files, const char *link)
{
    uint64_t inode = strtoull(link + strlen("pipe:["), NULL, 10);

    for (size_t i = 0; i < files->pipe_count; i++) {
        if (files->pipes[i].inode == inode)
            files->pipes[i].shared = true;
    }
}

static void note_pipes_of_process(struct open_files *files, pid_t pid)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/fd", (int)pid);
    CLEANUP(close_directory) DIR *directory = opendir(path);
    struct dirent *entry;
    char link[64];

    while (directory && (entry = readdir(directory))) {
        ssize_t n = readlinkat(dirfd(directory), entry->d_name, link, sizeof link - 1);

        link[n > 0 ? n : 0] = 0;
        if (text_starts_with(link, "pipe:["))
            note_shared_pipe(files, link);
    }
}

/* Finds pipes that other processes have open, too. */
static int find_shared_pipes(const struct capture_source *source, struct open_files *files,
                             struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree now = PROCESS_TREE_INIT;
    CLEANUP(free_ptr) pid_t *pids = NULL;
    size_t count = 0;
    int r;

    if (files->pipe_count == 0)
        return 0;
    r = process_list(&pids, &count, error);
    /* The source runs. Its latest children have inherited pipes, but are not in source->tree. */
    if (r == 0)
        r = process_tree_read(source->root, &now, error);
    /* If only one end of a pipe is open in the tree and no other process has the other end, that
     * end was closed or is on its way in a message, and CRIU handles it. */
    for (size_t i = 0; r == 0 && i < count; i++) {
        if (!process_tree_find(&source->tree, pids[i]) && !process_tree_find(&now, pids[i]))
            note_pipes_of_process(files, pids[i]);
    }
    return r;
}

static char *pipe_key(uint64_t inode)
{
    return text_format("pipe:[%" PRIu64 "]", inode);
}

static char *socket_key(uint64_t inode)
{
    return text_format("socket:[%" PRIu64 "]", inode);
}

static char *terminal_key(const struct descriptor *terminal)
{
    return text_format("tty[%" PRIx64 ":%" PRIx64 "]", (uint64_t)terminal->device_number,
                       (uint64_t)terminal->device);
}

/* Takes ownership of the keys of `file`. */
static int add_external(struct connections *connections, struct external_file file,
                        struct error *error)
{
    CLEANUP(free_ptr) char *key = file.key, *dump_key = file.dump_key;

    for (size_t i = 0; i < connections->file_count; i++) {
        if (text_equal(connections->files[i].key, key))
            return 0;
    }
    if (connections->file_count == MANIFEST_OUTSIDE_MAXIMUM)
        return error_set(error, "outside-files", EMFILE,
                         "The processes have too many pipes or terminals of other programs open");
    if (ARRAY_GROW(connections->files, connections->file_count) < 0)
        return too_many_open_files(error);
    file.key = STEAL_PTR(key);
    file.dump_key = STEAL_PTR(dump_key);
    connections->files[connections->file_count++] = file;
    return 0;
}

/* A pipe that connects two processes of the tree, or wakes up one of them, belongs to the tree. An
 * outside process may have inherited it, such as a daemon that the tree has started. */
static bool leads_outside(const struct pipe_use *pipe)
{
    return pipe->shared && !(pipe->read_end && pipe->write_end);
}

static bool has_master(const struct open_files *files, long terminal_number)
{
    return terminal_number < TERMINALS_MAXIMUM && files->masters[terminal_number];
}

static int find_external_files(const struct open_files *files, struct connections *connections,
                               struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < files->pipe_count; i++) {
        if (leads_outside(&files->pipes[i]))
            r = add_external(connections,
                             (struct external_file){.stdio = -1,
                                                    .key = pipe_key(files->pipes[i].inode),
                                                    .writes = files->pipes[i].writes},
                             error);
    }
    for (size_t i = 0; r == 0 && i < files->terminal_count; i++) {
        long number = pseudo_terminal_number(files->terminals[i].device_number);

        if (!has_master(files, number))
            r = add_external(connections,
                             (struct external_file){.stdio = -1,
                                                    .key = terminal_key(&files->terminals[i]),
                                                    .terminal = true,
                                                    .terminal_number = number,
                                                    .writes = true},
                             error);
    }
    return r;
}

/* Returns the name by which CRIU learns that it must not look for the file or for its other end. */
static char *output_dump_key(const struct descriptor *output)
{
    if (output->kind == DESCRIPTOR_TERMINAL)
        return terminal_key(output);
    if (output->kind == DESCRIPTOR_SOCKET)
        return text_format("unix[%" PRIu64 "]", output->inode);
    return text_format("file[%x:%" PRIx64 "]", (unsigned)output->mount, output->inode);
}

static int add_outputs(const struct open_files *files, struct connections *connections,
                       struct error *error)
{
    int r = 0;

    for (int stream = STDOUT_FILENO; r == 0 && stream <= STDERR_FILENO; stream++) {
        const struct descriptor *output = &files->outputs[stream];

        if (output->inode != 0)
            r = add_external(connections,
                             (struct external_file){
                                 .stdio = stream,
                                 .key = text_copy(criu_output_key(stream)),
                                 .dump_key = output_dump_key(output),
                                 .socket = output->kind == DESCRIPTOR_SOCKET ? output->inode : 0,
                                 .is_output = true,
                                 .writes = true},
                             error);
    }
    return r;
}

/* Returns NULL for other kinds, which are never external. */
static char *descriptor_key(const struct descriptor *descriptor)
{
    if (descriptor->kind == DESCRIPTOR_PIPE)
        return pipe_key(descriptor->inode);
    if (descriptor->kind == DESCRIPTOR_SOCKET)
        return socket_key(descriptor->inode);
    return descriptor->kind == DESCRIPTOR_TERMINAL ? terminal_key(descriptor) : NULL;
}

/* Finds out which external files are standard descriptors of the command. If several
 * descriptors refer to one file, the lowest counts. */
static void find_stdio(pid_t command, struct connections *connections)
{
    CLEANUP(descriptor_table_done) struct descriptor_table table = DESCRIPTOR_TABLE_INIT;

    if (connections->file_count == 0 || descriptor_table_read(command, &table, NULL) < 0)
        return;
    for (size_t i = 0; i < table.count && table.descriptors[i].fd <= 2; i++) {
        CLEANUP(free_ptr) char *key = descriptor_key(&table.descriptors[i]);

        for (size_t k = 0; k < connections->file_count; k++) {
            if (connections->files[k].stdio < 0 && text_equal(connections->files[k].key, key))
                connections->files[k].stdio = table.descriptors[i].fd;
        }
    }
}

/* An interactive dash(1) keeps /dev/tty open. CRIU can save that only beside a terminal of the
 * tree. But it can replace all such descriptors, if they stand for the same external terminal. */
static int add_controlling_terminal(const struct open_files *files, struct connections *connections,
                                    struct error *error)
{
    for (size_t i = 0; files->controlling.device_number && i < files->terminal_count; i++) {
        CLEANUP(free_ptr) char *key = terminal_key(&files->terminals[i]);

        for (size_t k = 0; k < connections->file_count; k++) {
            struct external_file file = connections->files[k];

            if (files->terminals[i].device_number != files->controlled ||
                !text_equal(file.key, key))
                continue;
            file.key = terminal_key(&files->controlling);
            return add_external(connections, file, error);
        }
    }
    return 0;
}

static bool has_socket(const struct open_files *files, uint64_t inode)
{
    for (size_t i = 0; i < files->socket_count; i++) {
        if (files->sockets[i].inode == inode)
            return true;
    }
    return false;
}

/* Returns whether the socket takes the place of a pipe for the output of a program: the journal, or
 * a pair of sockets as Node.js makes them for its children. Other connections to services have a
 * protocol, which a log can't replace. */
static bool is_output_socket(const struct open_files *files, const struct socket_entry *entry,
                             const struct socket_entry *peer)
{
    bool output = false;

    if (entry->type != SOCK_STREAM || entry->name || !peer || has_socket(files, peer->inode) ||
        (peer->name && !text_equal(peer->name, JOURNAL_SOCKET)))
        return false;
    for (size_t i = 0; i < files->socket_count; i++) {
        const struct socket_use *use = &files->sockets[i];

        if (use->inode == entry->inode && use->fd == STDIN_FILENO)
            return false;
        output |= use->inode == entry->inode && use->fd <= STDERR_FILENO;
    }
    return output;
}

/* Notes addresses that no other process may use when the tree is restored. */
static void add_listening_address(struct connections *connections, const struct socket_entry *entry)
{
    CLEANUP(free_ptr) char *address = NULL;

    if (!connections->names)
        connections->names = json_array();
    if (entry->family == AF_UNIX && entry->name && entry->name[0] == '/')
        (void)json_array_append_new(
            connections->names,
            json_build("{so*}", "unix", entry->name ? json_build_name(entry->name) : NULL));
    if (entry->family == AF_UNIX || entry->type != SOCK_STREAM || entry->state != SOCKET_LISTENING)
        return;
    address = socket_local_text(entry);
    (void)json_array_append_new(connections->names, json_build("{ss}", "tcp", address));
}

static bool leaves_tree(const struct open_files *files, const struct socket_table *table,
                        const struct socket_entry *entry)
{
    const struct socket_entry *peer;

    if (entry->family == AF_UNIX || entry->type != SOCK_STREAM ||
        entry->state == SOCKET_LISTENING || entry->state == SOCKET_CLOSED)
        return false;
    peer = socket_table_tcp_peer(table, entry);
    return !peer || !has_socket(files, peer->inode);
}

static int find_socket_connections(pid_t root, const struct open_files *files,
                                   struct connections *connections, struct error *error)
{
    CLEANUP(socket_table_done) struct socket_table table = SOCKET_TABLE_INIT;
    int r;

    if (files->socket_count == 0)
        return 0;
    r = socket_table_read(root, &table, error);
    if (r < 0)
        return r;
    for (size_t i = 0; r == 0 && i < files->socket_count; i++) {
        uint64_t inode = files->sockets[i].inode;
        const struct socket_entry *entry = socket_table_find(&table, inode);

        if (!entry)
            continue;
        add_listening_address(connections, entry);
        connections->tcp_outside |= leaves_tree(files, &table, entry);
        if (entry->family == AF_UNIX && entry->peer &&
            is_output_socket(files, entry, socket_table_find(&table, entry->peer)))
            r = add_external(
                connections,
                (struct external_file){.stdio = -1,
                                       .key = socket_key(inode),
                                       .dump_key = text_format("unix[%" PRIu64 "]", inode),
                                       .socket = inode,
                                       .writes = true},
                error);
    }
    return r;
}

int connections_read(const struct capture_source *source, struct connections *ret_connections,
                     struct error *error)
{
    CLEANUP(open_files_done) struct open_files files = {0};
    struct connections connections = {.outputs = source->workload ? source->workload->outputs
                                                                  : OUTPUTS_NONE};
    int r = 0;

    assert(source->tree.count > 0);
    for (size_t i = 0; r == 0 && i < source->tree.count; i++)
        r = add_descriptors(source, i, &files, error);
    if (r == 0)
        r = find_socket_connections(source->root, &files, &connections, error);
    if (r == 0)
        r = find_shared_pipes(source, &files, error);
    if (r == 0)
        r = find_external_files(&files, &connections, error);
    if (r == 0)
        r = add_outputs(&files, &connections, error);
    if (r == 0) {
        find_stdio(capture_source_main(source)->pid, &connections);
        r = add_controlling_terminal(&files, &connections, error);
    }
    if (r < 0) {
        connections_done(&connections);
        return r;
    }
    *ret_connections = connections;
    return 0;
}

/* The kernel reuses the numbers of pseudo-terminals at once, so a key may stand for a new terminal
 * of the tree by now. CRIU would save its ends separately, and no restore could join them. */
int connections_check_terminals(const struct capture_source *source, struct error *error)
{
    const struct connections *connections = &source->connections;
    CLEANUP(open_files_done) struct open_files files = {0};
    bool has_terminal = false;
    int r = 0;

    for (size_t i = 0; i < connections->file_count; i++)
        has_terminal |= connections->files[i].terminal;
    for (size_t i = 0; r == 0 && has_terminal && i < source->tree.count; i++)
        r = add_descriptors(source, i, &files, error);
    for (size_t i = 0; r == 0 && i < connections->file_count; i++) {
        const struct external_file *file = &connections->files[i];

        if (file->terminal && has_master(&files, file->terminal_number))
            return error_set(error, "terminal-changed", 0,
                             "/dev/pts/%ld was closed and opened again", file->terminal_number);
    }
    return r;
}

bool connections_replace_socket(const struct connections *connections, uint64_t inode)
{
    for (size_t i = 0; i < connections->file_count; i++) {
        if (connections->files[i].socket == inode)
            return true;
    }
    return false;
}

const char **connections_external_keys(const struct connections *connections)
{
    const char **keys = allocate((connections->file_count + 1) * sizeof *keys);
    size_t count = 0;

    for (size_t i = 0; i < connections->file_count; i++) {
        const struct external_file *file = &connections->files[i];

        if (file->terminal || file->dump_key)
            keys[count++] = file->dump_key ? file->dump_key : file->key;
    }
    return keys;
}

void connections_done(struct connections *connections)
{
    for (size_t i = 0; i < connections->file_count; i++) {
        free(connections->files[i].key);
        free(connections->files[i].dump_key);
    }
    free(connections->files);
    json_decref(connections->names);
    *connections = (struct connections){0};
}
