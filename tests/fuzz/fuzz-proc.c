/* SPDX-License-Identifier: Apache-2.0 */
/* The first byte chooses a parser, and the rest is the file in /proc or the message of the kernel
 * that it reads. Workloads choose the names that appear there. */
#include <string.h>
#include <sys/socket.h>

#include "base/basic/text.h"
#include "base/proc/credentials.h"
#include "base/proc/descriptors.h"
#include "base/proc/maps.h"
#include "base/proc/mounts.h"
#include "base/proc/sockets.h"
#include "fuzz.h"
#include "host/criu/inside/core/mount-lines.h"
#include "host/criu/inside/memory/forked-devices.h"

static void read_mounts(char *text)
{
    struct mount_table table = MOUNT_TABLE_INIT;

    if (mount_table_parse(text, &table) < 0) {
        free(text);
        return;
    }
    for (size_t i = 0; i < table.count; i++) {
        const struct mount *mount = &table.mounts[i];

        must(mount->root && mount->point && mount->options && mount->type && mount->source);
        must(mount_table_find(&table, mount->id)->id == mount->id);
        (void)mount_table_find_path(&table, mount->point);
        (void)mount_is_pseudo(mount);
        (void)mount_attributes(mount->options);
    }
    mount_table_done(&table);
}

static void read_mappings(char *text)
{
    struct mapping_table table = MAPPING_TABLE_INIT;

    if (mapping_table_parse(text, &table) < 0) {
        free(text);
        return;
    }
    for (size_t i = 0; i < table.count; i++)
        must(table.mappings[i].start < table.mappings[i].end && table.mappings[i].name);
    mapping_table_done(&table);
}

static void read_credentials(char *text)
{
    struct credentials credentials = CREDENTIALS_INIT;

    if (credentials_parse(text, &credentials) == 0) {
        must(credentials.more_group_count <= CREDENTIAL_GROUPS_MAXIMUM);
        free(capability_names(credentials_obtainable(&credentials)));
        credentials_done(&credentials);
    }
    free(text);
}

static void read_descriptor(char *text)
{
    struct descriptor descriptor = {.fd = 3};

    (void)descriptor_parse_info(text, &descriptor);
    descriptor_parse_target(text, &descriptor);
    must(strnlen(descriptor.protocol, sizeof descriptor.protocol) < sizeof descriptor.protocol);
    free(text);
}

static void read_driver(char *text)
{
    free(device_parse_driver_name(text, 195));
    free(text);
}

static void check_sockets(struct socket_table *table)
{
    socket_table_sort(table);
    for (size_t i = 0; i < table->count; i++) {
        const struct socket_entry *entry = &table->entries[i];

        must(i == 0 || entry[-1].inode <= entry->inode);
        must(entry->inode == 0 || socket_table_find(table, entry->inode));
        (void)socket_table_tcp_peer(table, entry);
        free(socket_local_text(entry));
        free(socket_remote_text(entry));
    }
    socket_table_done(table);
}

static void read_inet_sockets(char *text)
{
    struct socket_table table = SOCKET_TABLE_INIT;
    char *again = text_copy(text);

    (void)socket_parse_inet(text, AF_INET, SOCK_STREAM, &table);
    (void)socket_parse_inet(again, AF_INET6, SOCK_DGRAM, &table);
    check_sockets(&table);
    free(again);
    free(text);
}

static void read_unix_sockets(char *text)
{
    struct socket_table table = SOCKET_TABLE_INIT;

    (void)socket_parse_unix(text, &table);
    check_sockets(&table);
    free(text);
}

static void shorten_mounts(char *text)
{
    size_t length = strlen(text);

    must(mount_lines_shorten(text, length) <= length);
    free(text);
}

static void remove_devices(char *text)
{
    size_t length = strlen(text);

    must(forked_devices_remove(text, length) <= length);
    free(text);
}

static void read_socket_messages(const uint8_t *data, size_t size)
{
    static const int types[] = {SOCK_STREAM, SOCK_DGRAM, 0};
    void *aligned = malloc(size + 1); /* as the buffer that recv(2) fills */
    struct socket_table table = SOCKET_TABLE_INIT;
    bool done = false;

    must(aligned != NULL);
    memcpy(aligned, data, size);
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++)
        (void)socket_parse_messages(aligned, size, types[i], &table, &done);
    check_sockets(&table);
    free(aligned);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const readers[])(char *text) = {
        read_mounts,       read_mappings,     read_credentials, read_descriptor, read_driver,
        read_inet_sockets, read_unix_sockets, shorten_mounts,   remove_devices,
    };
    const size_t count = sizeof readers / sizeof readers[0];
    size_t choice;

    if (size == 0)
        return 0;
    choice = data[0] >= 'a' ? (size_t)(data[0] - 'a') : count;
    if (choice < count)
        readers[choice](fuzz_text(data + 1, size - 1));
    else
        read_socket_messages(data + 1, size - 1);
    return 0;
}
