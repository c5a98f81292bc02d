/* SPDX-License-Identifier: Apache-2.0 */
#include "socket-images.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "criu-images.pb-c.h"
#include "host/criu/sockets/image.h"

static const char files_magic[] = "\x19\x43\x56\x54\x38\x31\x30\x56";
static const char stream_magic[] = "\x19\x43\x56\x54\x06\x55\x46\x51";
/* Field 20 is not known here, and to be kept. */
static const uint8_t unknown[] = {0xa2, 1, 2, 8, 7};

int fixture_begin(void **state)
{
    struct fixture *f = allocate(sizeof *f);

    *f = (struct fixture){.images_path = "/tmp/network-i-XXXXXX",
                          .output_path = "/tmp/network-o-XXXXXX",
                          .files = BUFFER_INIT(1 << 24),
                          .next_id = 1};
    assert_non_null(mkdtemp(f->images_path));
    assert_non_null(mkdtemp(f->output_path));
    f->images = open(f->images_path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    f->output = open(f->output_path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(buffer_append(&f->files, files_magic, 8), 0);
    *state = f;
    return 0;
}

int fixture_end(void **state)
{
    struct fixture *f = *state;

    close_fd(&f->images);
    close_fd(&f->output);
    (void)directory_remove_all(AT_FDCWD, f->images_path);
    (void)directory_remove_all(AT_FDCWD, f->output_path);
    buffer_done(&f->files);
    error_done(&f->error);
    free(f);
    return 0;
}

static void append(struct buffer *out, const ProtobufCMessage *message, bool extended)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    uint32_t length = (uint32_t)(size + (extended ? sizeof unknown : 0));
    CLEANUP(free_ptr) uint8_t *data = allocate(size + 1);

    (void)protobuf_c_message_pack(message, data);
    assert_int_equal(buffer_append(out, &length, sizeof length), 0);
    assert_int_equal(buffer_append(out, data, size), 0);
    if (extended)
        assert_int_equal(buffer_append(out, unknown, sizeof unknown), 0);
}

static void fill_numbers(const char *text, uint32_t *numbers, bool six)
{
    struct network_address address = {0};

    if (text)
        assert_int_equal(network_address_parse(text, &address), 0);
    memcpy(numbers, address.bytes + (six ? 0 : 12), six ? 16 : 4);
}

uint32_t fixture_add_inet(struct fixture *f, const struct inet *inet)
{
    Criu__FileEntry entry = CRIU__FILE_ENTRY__INIT;
    Criu__InetSocket socket = CRIU__INET_SOCKET__INIT;
    Criu__SocketOptions options = CRIU__SOCKET_OPTIONS__INIT;
    Criu__IpOptions ip = CRIU__IP_OPTIONS__INIT;
    uint32_t local[4], remote[4], id = f->next_id++;

    fill_numbers(inet->local, local, inet->six);
    fill_numbers(inet->remote, remote, inet->six);
    options.device = inet->device;
    ip.has_freebind = ip.freebind = inet->freebind;
    socket.id = socket.inode = id;
    socket.family = inet->six ? AF_INET6 : AF_INET;
    socket.type = inet->type ? inet->type : SOCK_STREAM;
    socket.protocol = inet->protocol ? inet->protocol : IPPROTO_TCP;
    socket.state = inet->state;
    socket.local_port = inet->local_port;
    socket.remote_port = inet->remote_port;
    socket.n_local = socket.n_remote = inet->six ? 4 : 1;
    socket.local = local;
    socket.remote = remote;
    socket.options = &options;
    socket.ip_options = &ip;
    socket.has_v6_only = inet->six;
    socket.v6_only = inet->v6_only;
    entry.type = 4;
    entry.id = id;
    entry.inet_socket = &socket;
    append(&f->files, &entry.base, true);
    return id;
}

void fixture_add_unix(struct fixture *f, const char *name, size_t length)
{
    Criu__FileEntry entry = CRIU__FILE_ENTRY__INIT;
    Criu__UnixSocket socket = CRIU__UNIX_SOCKET__INIT;

    socket.id = socket.inode = f->next_id++;
    socket.type = SOCK_DGRAM;
    socket.state = SAVED_CLOSED;
    socket.name = (ProtobufCBinaryData){.data = (uint8_t *)name, .len = length};
    entry.type = 5;
    entry.id = socket.id;
    entry.unix_socket = &socket;
    append(&f->files, &entry.base, false);
}

void fixture_add_watches(struct fixture *f, size_t count)
{
    CLEANUP(free_ptr) Criu__InotifyWatch **watches = allocate(count * sizeof *watches);
    Criu__FileEntry entry = CRIU__FILE_ENTRY__INIT;
    Criu__Inotify inotify = CRIU__INOTIFY__INIT;
    Criu__InotifyWatch watch = CRIU__INOTIFY_WATCH__INIT;
    Criu__WatchedFile file = CRIU__WATCHED_FILE__INIT;
    char path[] = "srv/www/application";

    file.path = path;
    watch.file = &file;
    for (size_t i = 0; i < count; i++)
        watches[i] = &watch;
    inotify.n_watches = count;
    inotify.watches = watches;
    entry.type = 8;
    entry.id = f->next_id++;
    entry.inotify = &inotify;
    append(&f->files, &entry.base, false);
}

void fixture_add_stream(struct fixture *f, uint32_t inode, const char *received, const char *sent)
{
    CLEANUP(free_ptr) char *name = text_format("tcp-stream-%x.img", inode);
    struct buffer out = BUFFER_INIT(1 << 20);
    Criu__TcpStream stream = CRIU__TCP_STREAM__INIT;

    stream.receive_length = (uint32_t)strlen(received);
    stream.send_length = (uint32_t)strlen(sent);
    stream.has_unsent_length = 1;
    stream.unsent_length = stream.send_length / 2;
    stream.has_send_window = stream.has_maximum_window = 1;
    (void)buffer_append(&out, stream_magic, 8);
    append(&out, &stream.base, true);
    (void)buffer_append(&out, received, strlen(received));
    (void)buffer_append(&out, sent, strlen(sent));
    assert_int_equal(file_write_atomic(f->images, name, out.data, out.length), 0);
    buffer_done(&out);
}

void fixture_add_pair(struct fixture *f, const char *one, uint16_t port, const char *other,
                      uint16_t other_port, bool six)
{
    (void)fixture_add_inet(f, &(struct inet){.local = one,
                                             .local_port = port,
                                             .remote = other,
                                             .remote_port = other_port,
                                             .six = six,
                                             .state = SAVED_ESTABLISHED});
    (void)fixture_add_inet(f, &(struct inet){.local = other,
                                             .local_port = other_port,
                                             .remote = one,
                                             .remote_port = port,
                                             .state = SAVED_ESTABLISHED,
                                             .six = six});
}
