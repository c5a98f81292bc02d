/* SPDX-License-Identifier: Apache-2.0 */
#include "fixture.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/bulk/load.h"

#define MUST(condition)                                                               \
    do {                                                                              \
        if (!(condition)) {                                                           \
            (void)fprintf(stderr, "%s:%d: %s: %m\n", __FILE__, __LINE__, #condition); \
            abort();                                                                  \
        }                                                                             \
    } while (0)

char *fixture_root(void)
{
    const char *base = getenv("TMPDIR");
    char *path = text_format("%s/image-test-XXXXXX", base ? base : "/tmp");

    MUST(mkdtemp(path));
    return path;
}

void fixture_root_remove(char *root)
{
    MUST(directory_remove_all(AT_FDCWD, root) == 0);
    free(root);
}

struct store *fixture_store(const char *root)
{
    static struct store *stores[256];
    static size_t count;

    for (size_t i = 0; i < count; i++) {
        if (text_equal(store_name(stores[i]), root))
            return stores[i];
    }
    MUST(count < sizeof stores / sizeof stores[0]);
    MUST(store_open(root, NULL, &stores[count], NULL) == 0);
    return stores[count++];
}

uint64_t fixture_random(uint64_t *state)
{
    uint64_t z = (*state += 0x9e3779b97f4a7c15);

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9;
    z = (z ^ (z >> 27)) * 0x94d049bb133111eb;
    return z ^ (z >> 31);
}

void fixture_fill(void *data, size_t length, uint64_t seed)
{
    unsigned char *bytes = data;

    for (size_t i = 0; i < length; i += 8) {
        uint64_t value = fixture_random(&seed);

        memcpy(bytes + i, &value, length - i < 8 ? length - i : 8);
    }
}

static int make_file(int directory, const char *path)
{
    int fd = openat(directory, path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);

    MUST(fd >= 0);
    return fd;
}

void fixture_file(int directory, const char *path, size_t length, uint64_t seed)
{
    CLEANUP(close_fd) int fd = make_file(directory, path);
    CLEANUP(free_ptr) char *data = malloc(length + 1);

    MUST(data);
    fixture_fill(data, length, seed);
    MUST(file_write_all(fd, data, length) == 0);
}

void fixture_text(int directory, const char *path, const char *text)
{
    CLEANUP(close_fd) int fd = make_file(directory, path);

    MUST(file_write_all(fd, text, strlen(text)) == 0);
}

void fixture_directory(int directory, const char *path)
{
    MUST(mkdirat(directory, path, 0755) == 0);
}

void fixture_populate(int directory)
{
    fixture_directory(directory, "criu");
    fixture_directory(directory, "criu/deep");
    fixture_directory(directory, "empty");
    fixture_file(directory, "criu/core-1.img", 1234, 1);
    fixture_file(directory, "criu/pages-1.img", 300001, 2);
    fixture_file(directory, "criu/deep/file", 1, 3);
    fixture_file(directory, "criu/nothing", 0, 4);
    fixture_file(directory, "shm.tar", 65536, 5);
    fixture_file(directory, "root-process", 12, 6);
}

void fixture_snapshot(const char *root, const char *id, const char *created)
{
    CLEANUP(free_snapshot_writer) struct snapshot_writer *writer = NULL;
    struct error error = ERROR_INIT;
    json_t *manifest = json_pack("{s:s, s:{s:i}}", "command", "sleep", "phases", "dump", 7);
    int r = store_begin(fixture_store(root), id, NULL, &writer, &error);

    MUST(r == 0);
    if (created)
        (void)json_object_set_new(manifest, "created", json_string(created));
    fixture_populate(snapshot_writer_directory(writer));
    r = snapshot_writer_publish(writer, manifest, &error);
    if (r < 0)
        (void)fprintf(stderr, "%s\n", error.message);
    MUST(r == 0);
    json_decref(manifest);
}

void fixture_extent(struct bulk_writer *bulk, unsigned shard, enum extent_kind kind, uint64_t owner,
                    uint64_t start, uint64_t length, uint64_t seed)
{
    int fd = bulk_writer_shard(bulk, shard);
    CLEANUP(free_ptr) char *data = malloc(length);
    struct extent extent = {.kind = (uint8_t)kind,
                            .owner = owner,
                            .start = start,
                            .length = length,
                            .form = EXTENT_PLAIN,
                            .stored = length,
                            .shard = shard};
    struct stat st;

    MUST(data && fstat(fd, &st) == 0);
    extent.offset = (uint64_t)st.st_size;
    fixture_fill(data, length, seed);
    MUST(pwrite(fd, data, length, st.st_size) == (ssize_t)length);
    MUST(digest_bytes(data, length, &extent.digest) == 0);
    MUST(bulk_writer_add(bulk, &extent, NULL) == 0);
}

struct wanted_extent {
    const struct extent *extent;
    void *data;
};

static int select_wanted(void *context, const struct extent *extent, struct error *error)
{
    (void)error;
    return extent == ((struct wanted_extent *)context)->extent;
}

static int keep_wanted(void *context, const struct extent *extent, const void *data,
                       struct error *error)
{
    struct wanted_extent *wanted = context;

    (void)error;
    if (data)
        memcpy(wanted->data, data, extent->length);
    else
        memset(wanted->data, 0, extent->length);
    return 0;
}

int fixture_read_extent(const struct bulk *bulk, const struct extent *extent, void *data,
                        struct error *error)
{
    const struct bulk_load load = {.filter = select_wanted,
                                   .sink.write = keep_wanted,
                                   .context = &(struct wanted_extent){extent, data},
                                   .access = BLOB_QUEUED,
                                   .threads = 1};

    return bulk_load(bulk, &load, error);
}

struct bulk_writer *fixture_begin_bulk(struct snapshot_writer *writer, unsigned shards)
{
    struct bulk_writer *bulk = NULL;
    unsigned first;

    MUST(snapshot_writer_begin_bulk(writer, &bulk, NULL) == 0);
    MUST(bulk_writer_lend(bulk, shards, &first, NULL) == 0 && first == 0);
    return bulk;
}

void fixture_populate_bulk(struct snapshot_writer *writer)
{
    struct extent zero = {.kind = EXTENT_PROCESS, .owner = 7, .start = 0x13000, .length = 12288};
    struct bulk_writer *bulk = fixture_begin_bulk(writer, 2);

    fixture_extent(bulk, 0, EXTENT_FILE, 99, 0, 8192, 4);
    fixture_extent(bulk, 0, EXTENT_PROCESS, 7, 0x20000, 4096, 2);
    fixture_extent(bulk, 1, EXTENT_DEVICE, 7, 0x700000000000, 1048576, 3);
    MUST(bulk_writer_add(bulk, &zero, NULL) == 0);
    fixture_extent(bulk, 0, EXTENT_PROCESS, 7, 0x10000, 12288, 1);
}

void fixture_bulk_snapshot(const char *root, const char *id)
{
    CLEANUP(free_snapshot_writer) struct snapshot_writer *writer = NULL;
    struct error error = ERROR_INIT;
    json_t *manifest = json_object();
    int r;

    MUST(store_begin(fixture_store(root), id, NULL, &writer, NULL) == 0);
    fixture_populate(snapshot_writer_directory(writer));
    fixture_populate_bulk(writer);
    r = snapshot_writer_publish(writer, manifest, &error);
    if (r < 0)
        (void)fprintf(stderr, "%s\n", error.message);
    MUST(r == 0);
    json_decref(manifest);
}

int fixture_count(const char *format, ...)
{
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(close_directory) DIR *stream = NULL;
    va_list arguments;
    int count = 0;

    va_start(arguments, format);
    path = text_vformat(format, arguments);
    va_end(arguments);
    stream = opendir(path);
    if (!stream)
        return -1;
    while (readdir(stream))
        count++;
    return count - 2;
}

bool fixture_exists(const char *format, ...)
{
    CLEANUP(free_ptr) char *path = NULL;
    va_list arguments;
    struct stat st;

    va_start(arguments, format);
    path = text_vformat(format, arguments);
    va_end(arguments);
    return lstat(path, &st) == 0;
}

int fixture_child(int (*body)(const char *root), const char *root, const char *fault)
{
    int status = 0;
    pid_t pid = fork();

    MUST(pid >= 0);
    if (pid == 0) {
        MUST(setenv("STASIS_FAULT", fault, 1) == 0);
        _exit(body(root));
    }
    MUST(waitpid(pid, &status, 0) == pid);
    return status;
}
