/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/own-files.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc-document.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "host/workload/supervisor.h"

enum { ANSWER_TIMEOUT_MSEC = 10000, ANSWER_MAXIMUM = 128 << 20 };

bool own_files_contain(const json_t *set, const char *path)
{
    CLEANUP(free_ptr) char *above = text_copy(path);

    for (char *end = above + strlen(above); end && end > above; end = strrchr(above, '/')) {
        *end = 0;
        if (json_object_get(set, above))
            return true;
    }
    return false;
}

static int compare_own_paths(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

json_t *own_files_sort(json_t *set)
{
    CLEANUP(free_ptr) const char **sorted = allocate((json_object_size(set) + 1) * sizeof *sorted);
    json_t *paths = json_array(), *value;
    const char *path;
    size_t count = 0;

    json_object_foreach(set, path, value) sorted[count++] = path;
    qsort((void *)sorted, count, sizeof *sorted, compare_own_paths);
    for (size_t i = 0; i < count; i++)
        (void)json_array_append_new(paths, json_build_name(sorted[i]));
    return paths;
}

int own_files_open(pid_t supervisor)
{
    CLEANUP(close_fd) int process = -1, directory = -1;
    int r = process_open(supervisor, &process, NULL);

    if (r < 0)
        return r;
    directory = supervisor_directory_open(process);
    return directory < 0 ? directory : file_open_beneath(directory, OWN_FILES_SOCKET, O_PATH, 0);
}

int own_files_ask(int socket_file, json_t **ret_list)
{
    CLEANUP(close_fd) int connection = ipc_document_connect(socket_file);

    return connection < 0
               ? connection
               : ipc_document_receive(connection, ANSWER_TIMEOUT_MSEC, ANSWER_MAXIMUM, ret_list);
}

int own_files_read(pid_t supervisor, json_t **ret_list)
{
    CLEANUP(close_fd) int file = own_files_open(supervisor);

    return file < 0 ? file : own_files_ask(file, ret_list);
}

json_t *own_files_text_paths(const json_t *list)
{
    json_t *paths = json_array(), *path;
    size_t i;

    json_array_foreach(json_object_get(list, "paths"), i, path)
    {
        if (json_is_string(path))
            (void)json_array_append(paths, path);
    }
    return paths;
}
