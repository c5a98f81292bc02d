/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/key.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/json-shape.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"
#include "host/action/enter.h"

#define BLANKS " \t\r\n"

enum {
    KEY_FILE_MAXIMUM = 64 << 10,
    /* A shorter key, such as "test", also occurs by chance in answers that have to stay usable. */
    DISTINCT_KEY_LENGTH = 8,
    ANSWER_DEPTH_MAXIMUM = 64,
    ANSWER_VALUES_MAXIMUM = HOOK_ANSWER_MAXIMUM,
};

/* Symbolic links are followed, because the files of a Secret are links. The file is examined before
 * it is opened for reading: opening a device may have effects, and a file of /proc could be one of
 * this process. `own_fds` is /proc/self/fd. */
static int open_key_file(int own_fds, const char *path)
{
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC), found = -1;
    CLEANUP(free_ptr) char *directory = path[0] == '/' ? text_copy("") : getcwd(NULL, 0);
    CLEANUP(free_ptr) char *full = NULL, *number = NULL;
    struct statfs system;
    struct stat st;
    int fd;

    if (root < 0 || !directory)
        return -ENOENT;
    full = text_format("%s/%s", directory, path);
    found = file_open_in_root(root, full, O_PATH, 0);
    if (found < 0)
        return found;
    if (fstat(found, &st) < 0 || fstatfs(found, &system) < 0 || !S_ISREG(st.st_mode) ||
        system.f_type == PROC_SUPER_MAGIC)
        return -EINVAL;
    number = text_format("%d", found);
    fd = openat(own_fds, number, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

static int read_key_inside(struct hook_step *step, struct step_output *output, struct error *error)
{
    CLEANUP(close_fd) int own_fds = open("/proc/self/fd", O_PATH | O_CLOEXEC), fd = -1;
    int r = workload_enter(step->attempt, 0, error);
    ssize_t length;

    if (r < 0)
        return r;
    fd = open_key_file(own_fds, step->context);
    length = fd < 0 ? fd : read(fd, output->data, KEY_FILE_MAXIMUM);
    if (length < 0)
        return error_set(error, "hook-denied", fd < 0 ? fd : errno,
                         "Can't read the file with its key");
    output->length = (size_t)length;
    return 0;
}

/* Takes the first line that is neither empty nor a comment. */
static int read_key_file(const struct hook_attempt *attempt, const char *path, char **ret_key,
                         struct error *error)
{
    const struct hook_step step = {
        .work = read_key_inside, .attempt = attempt, .context = path, .fd = -1};
    CLEANUP(hook_answer_done) struct hook_answer file = {0};
    int r = hook_step_run(step, &file, NULL, error);
    char *rest = file.body, *line;

    while (r == 0 && (line = parse_line(&rest))) {
        line += strspn(line, BLANKS);
        if (*line && *line != '#') {
            *ret_key = text_copy(line);
            break;
        }
    }
    return r;
}

/* `flags` selects between the two kinds of settings. */
static int find_key_in_settings(const struct hook_attempt *attempt, bool flags, char **ret_key,
                                struct error *error)
{
    const struct hook_target *target = attempt->target;
    const json_t *values = json_object_get(target->api_key, flags ? "flags" : "variables");
    const json_t *files = json_object_get(target->api_key, flags ? "fileFlags" : "fileVariables");
    CLEANUP(free_ptr) char *path = NULL;

    *ret_key = hook_target_setting(target, flags ? values : NULL, flags ? NULL : values);
    if (!*ret_key)
        path = hook_target_setting(target, flags ? files : NULL, flags ? NULL : files);
    return path ? read_key_file(attempt, path, ret_key, error) : 0;
}

static int find_key_in_files(const struct hook_attempt *attempt, char **ret_key,
                             struct error *error)
{
    const json_t *files = json_object_get(attempt->target->api_key, "files");

    for (size_t i = 0; !*ret_key && i < json_array_size(files); i++) {
        CLEANUP(error_done) struct error failure = ERROR_INIT;
        int r =
            read_key_file(attempt, json_string_value(json_array_get(files, i)), ret_key, &failure);

        if (r < 0 && r != -ENOENT) {
            error_move(error, &failure);
            return r;
        }
    }
    return 0;
}

/* Returns the first item of a list, without the blanks around it. */
static char *trim_key(const char *text, const char *separator)
{
    const char *start = text + strspn(text, BLANKS);
    const char *end = *separator ? strstr(start, separator) : NULL;
    size_t length = end ? (size_t)(end - start) : strlen(start);

    while (length > 0 && strchr(BLANKS, start[length - 1]))
        length--;
    return length > 0 ? text_format("%.*s", (int)length, start) : NULL;
}

int hook_key_find(const struct hook_attempt *attempt, char **ret_key, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL, *key = NULL;
    int r = find_key_in_settings(attempt, true, &text, error);

    if (r == 0 && !text)
        r = find_key_in_settings(attempt, false, &text, error);
    if (r == 0)
        r = find_key_in_files(attempt, &text, error);
    if (r < 0)
        return r;
    key = text ? trim_key(text, json_member_text(attempt->target->api_key, "separator")) : NULL;
    if (key && strpbrk(key, "\r\n"))
        return error_set(error, "hook-denied", EINVAL, "Its key has more than one line");
    *ret_key = STEAL_PTR(key);
    return 0;
}

static bool continues_name(char character)
{
    return isalnum((unsigned char)character) || character == '-' || character == '_';
}

/* Returns a copy without the key, or NULL if the text does not have it. */
static char *copy_without_key(const char *text, const char *key)
{
    size_t length = strlen(key), used = 0;
    const char *copied = text;
    char *copy = NULL;

    for (const char *found = strstr(text, key); found; found = strstr(found + length, key)) {
        if (length < DISTINCT_KEY_LENGTH &&
            ((found > text && continues_name(found[-1])) || continues_name(found[length])))
            continue;
        if (!copy)
            copy = allocate(3 * strlen(text) + 1);
        memcpy(copy + used, copied, (size_t)(found - copied));
        used += (size_t)(found - copied);
        memset(copy + used, '*', 3);
        used += 3;
        copied = found + length;
    }
    if (copy)
        memcpy(copy + used, copied, strlen(copied) + 1);
    return copy;
}

/* Returns whether a string had the key. */
static bool hide_in_strings(json_t *value, const char *key)
{
    CLEANUP(free_ptr)
    char *copy = json_is_string(value) ? copy_without_key(json_string_value(value), key) : NULL;
    bool found = copy != NULL;
    const char *name;
    json_t *inner;
    size_t i;

    if (copy)
        (void)json_string_set_nocheck(value, copy);
    json_array_foreach(value, i, inner) found |= hide_in_strings(inner, key);
    json_object_foreach(value, name, inner) found |= hide_in_strings(inner, key);
    return found;
}

static void replace_text(char **text, char *replacement)
{
    if (replacement) {
        free(*text);
        *text = replacement;
    }
}

void hook_key_hide(const char *key, char **text)
{
    json_auto_t *value = NULL;

    if (!key || !*text)
        return;
    /* In JSON, the key may have escapes. */
    if (json_shape(*text, strlen(*text), ANSWER_DEPTH_MAXIMUM, ANSWER_VALUES_MAXIMUM) ==
        JSON_SHAPE_SOUND)
        value = json_loads(*text, 0, NULL);
    if (value && hide_in_strings(value, key)) {
        char *dumped = json_dumps(value, JSON_COMPACT);

        replace_text(text, dumped ? dumped : text_copy("***"));
    }
    if (!value || strlen(key) >= DISTINCT_KEY_LENGTH)
        replace_text(text, copy_without_key(*text, key));
}
