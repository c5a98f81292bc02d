/* SPDX-License-Identifier: Apache-2.0 */
/* network_rewrite, with images that are made here, some of them by nobody's CRIU. */
#include <errno.h>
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
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/sockets/image.h"
#include "host/criu/sockets/ports.h"
#include "host/criu/sockets/rewrite.h"
#include "socket-images.h"

static struct network_move move(const char *from, const char *to)
{
    struct network_move result = {0};

    assert_int_equal(network_address_parse(from, &result.from), 0);
    assert_int_equal(network_address_parse(to, &result.to), 0);
    return result;
}

static int rewrite(struct fixture *f, const struct network_plan *plan)
{
    assert_int_equal(file_write_atomic(f->images, "files.img", f->files.data, f->files.length), 0);
    return network_rewrite(f->images, f->output, plan, &f->summary, &f->error);
}

static int rewrite_moved(struct fixture *f, const char *from, const char *to)
{
    struct network_move one = move(from, to);

    return rewrite(f, &(struct network_plan){.moves = &one, .move_count = 1});
}

static struct saved_sockets read_output(struct fixture *f)
{
    struct saved_sockets saved = SAVED_SOCKETS_INIT;

    assert_int_equal(saved_sockets_read(f->output, &saved, NULL), 0);
    return saved;
}

static void assert_endpoint(const struct network_endpoint *endpoint, const char *expected)
{
    CLEANUP(free_ptr) char *text = network_endpoint_text(endpoint);

    assert_string_equal(text, expected);
}

static void assert_code(struct fixture *f, int result, const char *code)
{
    assert_true(result < 0);
    assert_non_null(f->error.code);
    assert_string_equal(f->error.code, code);
}

static bool has_file(int directory, const char *name)
{
    return faccessat(directory, name, F_OK, 0) == 0;
}

/* ---- addresses ---- */

static void own_addresses_move(void **state)
{
    struct fixture *f = *state;
    struct saved_sockets saved;

    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.1", .local_port = 80, .state = 10});
    (void)fixture_add_inet(
        f, &(struct inet){.local = "::ffff:10.0.0.1", .local_port = 81, .state = 10, .six = true});
    (void)fixture_add_inet(f, &(struct inet){.local = "0.0.0.0", .local_port = 82, .state = 10});
    (void)fixture_add_inet(f, &(struct inet){.local = "127.0.0.9", .local_port = 83, .state = 10});
    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.1",
                                             .local_port = 53,
                                             .remote = "8.8.8.8",
                                             .remote_port = 53,
                                             .type = SOCK_DGRAM,
                                             .protocol = IPPROTO_UDP,
                                             .state = 1});
    assert_int_equal(rewrite_moved(f, "10.0.0.1", "10.9.9.9"), 0);
    assert_int_equal(f->summary.moved, 3);
    saved = read_output(f);
    assert_int_equal(saved.count, 5);
    assert_endpoint(&saved.sockets[0].local, "10.9.9.9:80");
    assert_endpoint(&saved.sockets[1].local, "10.9.9.9:81");
    assert_endpoint(&saved.sockets[2].local, "0.0.0.0:82");
    assert_endpoint(&saved.sockets[3].local, "127.0.0.9:83");
    assert_endpoint(&saved.sockets[4].local, "10.9.9.9:53");
    assert_endpoint(&saved.sockets[4].remote, "8.8.8.8:53");
    saved_sockets_done(&saved);
}

static void unknown_fields_stay(void **state)
{
    struct fixture *f = *state;
    struct saved_sockets saved;

    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.1", .local_port = 80, .state = 10});
    assert_int_equal(rewrite_moved(f, "10.0.0.1", "10.9.9.9"), 0);
    saved = read_output(f);
    assert_int_equal(saved.sockets[0].entry->base.n_unknown_fields, 1);
    assert_int_equal(saved.sockets[0].entry->base.unknown_fields[0].tag, 20);
    assert_int_equal(saved.sockets[0].end - saved.sockets[0].begin,
                     f->files.length - 8); /* nothing else came or went */
    saved_sockets_done(&saved);
}

static void nothing_to_do_writes_nothing(void **state)
{
    struct fixture *f = *state;

    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.1", .local_port = 80, .state = 10});
    fixture_add_unix(f, "\0abcde", 6);
    assert_int_equal(rewrite_moved(f, "10.0.0.1", "10.0.0.1"), 0);
    assert_false(has_file(f->output, "files.img"));
}

static void missing_addresses_are_listed(void **state)
{
    struct fixture *f = *state;

    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.1", .local_port = 80, .state = 10});
    (void)fixture_add_inet(
        f, &(struct inet){.local = "fd00::1", .local_port = 80, .state = 10, .six = true});
    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.7",
                                             .local_port = 80,
                                             .state = 10,
                                             .freebind = true}); /* may be bound anywhere */
    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.8", .state = 7});
    (void)fixture_add_inet(f, &(struct inet){.local = "224.0.0.251",
                                             .local_port = 5353,
                                             .type = SOCK_DGRAM,
                                             .protocol = IPPROTO_UDP,
                                             .state = 7});
    assert_code(f, rewrite_moved(f, "10.0.0.2", "10.0.0.3"), "address-missing");
    assert_non_null(strstr(f->error.message, "10.0.0.1, fd00::1"));
    assert_null(strstr(f->error.message, "10.0.0.7"));
    assert_null(strstr(f->error.message, "10.0.0.8"));
    assert_null(strstr(f->error.message, "224.0.0.251"));
}

static void link_local_needs_its_interface(void **state)
{
    struct fixture *f = *state;
    struct network_move wanted = move("fe80::1", "fe80::2");
    struct network_plan plan = {.moves = &wanted, .move_count = 1};
    struct saved_sockets saved;

    wanted.from_interface = "eth1";
    wanted.to_interface = "eth0";
    (void)fixture_add_inet(f, &(struct inet){.local = "fe80::1",
                                             .local_port = 80,
                                             .state = 10,
                                             .six = true,
                                             .device = (char[]){"eth1"}});
    assert_int_equal(rewrite(f, &plan), 0);
    saved = read_output(f);
    assert_endpoint(&saved.sockets[0].local, "[fe80::2]:80");
    assert_string_equal(saved.sockets[0].entry->inet_socket->options->device, "eth0");
    saved_sockets_done(&saved);
    wanted.from_interface = "eth7";
    assert_code(f, rewrite(f, &plan), "address-missing");
}

static void link_local_connections_are_refused(void **state)
{
    struct fixture *f = *state;

    fixture_add_pair(f, "fe80::1", 1000, "fe80::1", 2000, true);
    assert_code(f, rewrite_moved(f, "fe80::1", "fe80::2"), "address-link-local");
}

static void wrong_plans_are_refused(void **state)
{
    struct fixture *f = *state;
    struct network_move mixed = move("10.0.0.1", "fd00::1");
    struct network_move wildcard = move("0.0.0.0", "10.0.0.1");

    assert_code(f, rewrite(f, &(struct network_plan){.moves = &mixed, .move_count = 1}),
                "address-pair");
    assert_code(f, rewrite(f, &(struct network_plan){.moves = &wildcard, .move_count = 1}),
                "address-pair");
    assert_code(f, rewrite(f, &(struct network_plan){.clone = "a/b"}), "clone-name");
    assert_code(f, rewrite(f, &(struct network_plan){.clone = ""}), "clone-name");
}

/* ---- connections inside ---- */

struct ports {
    uint16_t taken, next;
    bool all_taken;
    unsigned calls;
    int failure;
};

static int give_port(const struct port_request *request, uint16_t *ret_port, void *context)
{
    struct ports *ports = context;

    ports->calls++;
    if (ports->failure)
        return ports->failure;
    if (request->exact && request->port == ports->taken)
        return -EADDRINUSE;
    *ret_port = request->port && request->port != ports->taken && !ports->all_taken ? request->port
                                                                                    : ports->next++;
    return 0;
}

static int rewrite_ports(struct fixture *f, struct ports *ports)
{
    return rewrite(f, &(struct network_plan){.reserve = give_port, .context = ports});
}

static void both_ends_get_the_same_ports(void **state)
{
    struct fixture *f = *state;
    struct ports ports = {.next = 50000, .all_taken = true};
    struct saved_sockets saved;

    fixture_add_pair(f, "127.0.0.1", 1000, "127.0.0.1", 2000, false);
    fixture_add_pair(f, "127.0.0.1", 1000, "127.0.0.1", 3000, false); /* the same accepting port */
    assert_int_equal(rewrite_ports(f, &ports), 0);
    assert_int_equal(f->summary.inside, 2);
    assert_int_equal(f->summary.exchanged, 3);
    assert_int_equal(ports.calls, 3);
    saved = read_output(f);
    for (size_t i = 0; i < 4; i += 2) {
        assert_true(saved.sockets[i].role == ROLE_INSIDE);
        assert_true(saved.sockets[i].local.port >= 50000);
        assert_int_equal(saved.sockets[i].local.port, saved.sockets[i + 1].remote.port);
        assert_int_equal(saved.sockets[i].remote.port, saved.sockets[i + 1].local.port);
    }
    assert_int_equal(saved.sockets[0].local.port, saved.sockets[2].local.port);
    saved_sockets_done(&saved);
}

static void listeners_keep_their_ports(void **state)
{
    struct fixture *f = *state;
    struct ports ports = {.next = 50000, .taken = 2000};
    struct saved_sockets saved;

    (void)fixture_add_inet(
        f, &(struct inet){.local = "::", .local_port = 1000, .state = 10, .six = true});
    fixture_add_pair(f, "::ffff:127.0.0.1", 1000, "127.0.0.1", 2000, true);
    assert_int_equal(rewrite_ports(f, &ports), 0);
    saved = read_output(f);
    assert_endpoint(&saved.sockets[1].local, "127.0.0.1:1000");
    assert_endpoint(&saved.sockets[1].remote, "127.0.0.1:50000");
    assert_endpoint(&saved.sockets[2].local, "127.0.0.1:50000");
    saved_sockets_done(&saved);
}

static void taken_listeners_are_reported(void **state)
{
    struct fixture *f = *state;
    struct ports ports = {.next = 50000, .taken = 1000};

    (void)fixture_add_inet(f, &(struct inet){.local = "0.0.0.0", .local_port = 1000, .state = 10});
    assert_code(f, rewrite_ports(f, &ports), "address-taken");
    ports.failure = -EADDRNOTAVAIL;
    assert_code(f, rewrite_ports(f, &ports), "address-missing");
    ports.failure = -EMFILE;
    assert_code(f, rewrite_ports(f, &ports), "port-unavailable");
}

static void shared_networks_move_only_inner_listeners(void **state)
{
    static const uint16_t saved_ports[] = {8000, 40000, 40001, 40002, 40003},
                          expected[] = {8000, 50000, 40001, 40002, 9000};
    static const struct network_port_move wanted[] = {{40002, 40002}, {40003, 9000}};
    struct fixture *f = *state;
    struct ports ports = {.next = 50000};
    struct network_plan plan = {
        .reserve = give_port, .context = &ports, .shared = true, .ports = wanted, .port_count = 2};
    struct saved_sockets saved;

    for (size_t i = 0; i < 5; i++)
        (void)fixture_add_inet(
            f, &(struct inet){.local = "0.0.0.0", .local_port = saved_ports[i], .state = 10});
    fixture_add_pair(f, "127.0.0.1", 40000, "127.0.0.1", 2000, false);
    (void)fixture_add_inet(f, &(struct inet){.local = "127.0.0.1",
                                             .local_port = 40001,
                                             .remote = "127.0.0.1",
                                             .remote_port = 3000,
                                             .state = 1}); /* a client from outside */
    assert_int_equal(rewrite(f, &plan), 0);
    assert_int_equal(f->summary.port_count, 2);
    saved = read_output(f);
    for (size_t i = 0; i < 5; i++)
        assert_int_equal(saved.sockets[i].local.port, expected[i]);
    assert_endpoint(&saved.sockets[5].local, "127.0.0.1:50000");
    assert_endpoint(&saved.sockets[6].remote, "127.0.0.1:50000");
    saved_sockets_done(&saved);

    plan.ports = (const struct network_port_move[]){{40002, 9000}, {40003, 9000}};
    assert_code(f, rewrite(f, &plan), "usage");
    plan.ports = (const struct network_port_move[]){{40002, 9000}, {40003, 8000}};
    assert_code(f, rewrite(f, &plan), "usage");
}

static void mapped_and_plain_are_one_connection(void **state)
{
    struct fixture *f = *state;
    struct saved_sockets saved;

    (void)fixture_add_inet(f, &(struct inet){.local = "::ffff:10.0.0.1",
                                             .local_port = 80,
                                             .remote = "::ffff:10.0.0.1",
                                             .remote_port = 4000,
                                             .six = true,
                                             .state = 1});
    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.1",
                                             .local_port = 4000,
                                             .remote = "10.0.0.1",
                                             .remote_port = 80,
                                             .state = 8});
    assert_int_equal(rewrite_moved(f, "10.0.0.1", "10.9.9.9"), 0);
    assert_int_equal(f->summary.inside, 1);
    assert_int_equal(f->summary.closed, 0);
    saved = read_output(f);
    assert_endpoint(&saved.sockets[0].remote, "10.9.9.9:4000");
    assert_endpoint(&saved.sockets[1].remote, "10.9.9.9:80");
    saved_sockets_done(&saved);
}

/* ---- foreign connections ---- */

static uint32_t add_foreign(struct fixture *f, uint32_t state, uint16_t port)
{
    return fixture_add_inet(f, &(struct inet){.local = "10.0.0.1",
                                              .local_port = 80,
                                              .remote = "10.5.5.5",
                                              .remote_port = port,
                                              .state = state,
                                              .device = (char[]){"eth0"}});
}

static void foreign_connections_become_lost(void **state)
{
    static const uint32_t states[] = {1, 2, 4, 5, 8, 9, 11};
    static const uint32_t expected[] = {1, 2, 1, 1, 8, 9, 9};
    struct fixture *f = *state;
    struct saved_sockets saved;

    for (size_t i = 0; i < 7; i++)
        fixture_add_stream(f, add_foreign(f, states[i], (uint16_t)(1000 + i)), "received", "sent");
    assert_int_equal(rewrite(f, &(struct network_plan){0}), 0);
    assert_int_equal(f->summary.closed, 7);
    saved = read_output(f);
    for (size_t i = 0; i < 7; i++) {
        const struct saved_socket *socket = &saved.sockets[i];

        assert_int_equal(socket->entry->inet_socket->state, expected[i]);
        assert_true(network_address_is_loopback(&socket->local.address));
        assert_true(network_address_is_loopback(&socket->remote.address));
        assert_true(socket->remote.port != 0 && socket->remote.port != socket->local.port);
        /* CRIU sends an end of the peer's to those. */
        assert_int_equal(socket->local.port, expected[i] >= 8 ? 80 : 0);
        assert_null(socket->entry->inet_socket->options->device);
    }
    assert_true(saved.sockets[4].remote.port != saved.sockets[5].remote.port);
    saved_sockets_done(&saved);
}

static void what_was_received_stays(void **state)
{
    struct fixture *f = *state;
    Criu__TcpStream *stream = NULL;
    CLEANUP(free_ptr) char *image = NULL;
    const char *received = NULL;
    uint32_t id = add_foreign(f, 1, 1000);

    fixture_add_stream(f, id, "received", "sent");
    assert_int_equal(rewrite(f, &(struct network_plan){0}), 0);
    assert_int_equal(saved_stream_read(f->output, id, &stream, &image, &received, NULL), 0);
    assert_int_equal(stream->receive_length, 8);
    assert_string_equal(received, "received"); /* and nothing behind it */
    assert_int_equal(stream->send_length, 0);
    assert_int_equal(stream->unsent_length, 0);
    assert_true(stream->send_window > 0 && stream->maximum_window >= stream->send_window);
    assert_int_equal(stream->base.n_unknown_fields, 1);
    criu__tcp_stream__free_unpacked(stream, NULL);
}

static void without_a_stream_it_is_closed(void **state)
{
    struct fixture *f = *state;
    struct saved_sockets saved;

    (void)add_foreign(f, 1, 1000);
    (void)fixture_add_inet(f, &(struct inet){.local = "fd00::1",
                                             .local_port = 80,
                                             .remote = "fd00::2",
                                             .remote_port = 99,
                                             .six = true,
                                             .state = 7});
    assert_int_equal(rewrite(f, &(struct network_plan){0}), 0);
    saved = read_output(f);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(saved.sockets[i].entry->inet_socket->state, 7);
        assert_int_equal(saved.sockets[i].entry->inet_socket->shutdown, 3);
        assert_true(network_address_is_wildcard(&saved.sockets[i].local.address));
        assert_int_equal(saved.sockets[i].local.port, 0);
        assert_int_equal(saved.sockets[i].remote.port, 0);
    }
    saved_sockets_done(&saved);
}

static void foreign_connections_stay_or_are_refused(void **state)
{
    struct fixture *f = *state;
    struct network_move same = move("10.0.0.1", "10.0.0.1");
    struct network_plan plan = {.moves = &same, .move_count = 1, .foreign = FOREIGN_KEEP};

    fixture_add_stream(f, add_foreign(f, 1, 1000), "", "");
    assert_int_equal(rewrite(f, &plan), 0);
    assert_false(has_file(f->output, "files.img"));
    plan.foreign = FOREIGN_REFUSE;
    assert_code(f, rewrite(f, &plan), "tcp-outside");
}

/* ---- unix names ---- */

static void kernel_names_are_made_unique(void **state)
{
    struct fixture *f = *state;
    struct saved_sockets saved;
    char padded[108] = "\0cuda-uvmfd-4026531836-77";

    fixture_add_unix(f,
                     "\0"
                     "00a1f",
                     6);
    fixture_add_unix(f, padded, sizeof padded);
    fixture_add_unix(f, "\0mine", 5);
    fixture_add_unix(f, "\0ABCDE", 6);
    fixture_add_unix(f, "/tmp/s", 6);
    fixture_add_unix(f, "", 0);
    assert_int_equal(rewrite(f, &(struct network_plan){.clone = "c-1"}), 0);
    assert_int_equal(f->summary.renamed, 2);
    saved = read_output(f);
    assert_int_equal(saved.sockets[0].entry->unix_socket->name.len, 10);
    assert_memory_equal(saved.sockets[0].entry->unix_socket->name.data,
                        "\0"
                        "00a1f.c-1",
                        10);
    assert_int_equal(saved.sockets[1].entry->unix_socket->name.len, 25 + 4);
    assert_memory_equal(saved.sockets[1].entry->unix_socket->name.data,
                        "\0cuda-uvmfd-4026531836-77.c-1", 29);
    assert_int_equal(saved.sockets[2].entry->unix_socket->name.len, 5);
    assert_int_equal(saved.sockets[3].entry->unix_socket->name.len, 6);
    saved_sockets_done(&saved);
}

static void copies_of_copies_have_one_suffix(void **state)
{
    struct fixture *f = *state;
    struct saved_sockets saved;
    static const char name[] = "\0stasis-ipc-0123456789abcdef.c-1",
                      renamed[] = "\0stasis-ipc-0123456789abcdef.c-2";

    fixture_add_unix(f, name, sizeof name - 1);
    assert_int_equal(rewrite(f, &(struct network_plan){.clone = "c-2"}), 0);
    assert_int_equal(f->summary.renamed, 1);
    saved = read_output(f);
    assert_int_equal(saved.sockets[0].entry->unix_socket->name.len, sizeof renamed - 1);
    assert_memory_equal(saved.sockets[0].entry->unix_socket->name.data, renamed,
                        sizeof renamed - 1);
    saved_sockets_done(&saved);
}

static void long_names_are_refused(void **state)
{
    struct fixture *f = *state;
    char full[108] = "\0cuda-uvmfd-";

    memset(full + 12, 'x', sizeof full - 12);
    fixture_add_unix(f, full, sizeof full);
    assert_code(f, rewrite(f, &(struct network_plan){.clone = "c-1"}), "socket-image");
}

/* ---- images of nobody's CRIU ---- */

static void broken_images_are_refused(void **state)
{
    static const struct inet wrong[] = {
        {.state = 3, .local_port = 1, .remote_port = 2}, /* a state without a descriptor */
        {.state = 10, .type = SOCK_DGRAM, .protocol = IPPROTO_UDP},
        {.state = 1, .type = SOCK_RAW, .remote_port = 2},
        {.state = 7, .type = 99},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        f->files.length = 8;
        (void)fixture_add_inet(f, &wrong[i]);
        assert_code(f, rewrite(f, &(struct network_plan){0}), "socket-image");
    }
    f->files.length = 8;
    (void)add_foreign(f, 1, 1000);
    (void)add_foreign(f, 1, 1000); /* twice the same */
    assert_code(f, rewrite(f, &(struct network_plan){0}), "socket-image");
}

/* A message of files.img has all watches of an inotify descriptor. */
static void long_messages_are_read(void **state)
{
    struct fixture *f = *state;

    fixture_add_watches(f, 100000);
    fixture_add_unix(f, "\0stasis-ipc-0123456789abcdef", 28);
    assert_int_equal(rewrite(f, &(struct network_plan){.clone = "c-1"}), 0);
    assert_int_equal(f->summary.renamed, 1);
}

static void every_cut_is_refused(void **state)
{
    struct fixture *f = *state;
    size_t whole;

    (void)fixture_add_inet(f, &(struct inet){.local = "10.0.0.1", .local_port = 80, .state = 10});
    whole = f->files.length;
    for (f->files.length = 0; f->files.length < whole; f->files.length++) {
        if (f->files.length != 8) /* no file is open: that is an image */
            assert_code(f, rewrite_moved(f, "10.0.0.1", "10.0.0.2"), "socket-image");
    }
    assert_int_equal(rewrite_moved(f, "10.0.0.1", "10.0.0.2"), 0);
}

static void broken_streams_are_refused(void **state)
{
    struct fixture *f = *state;
    CLEANUP(free_ptr) char *image = NULL;
    size_t length = 0;

    fixture_add_stream(f, add_foreign(f, 1, 1000), "received", "sent");
    assert_int_equal(file_read(f->images, "tcp-stream-1.img", 1 << 20, &image, &length), 0);
    for (size_t cut = 0; cut < length; cut++) {
        assert_int_equal(file_write_atomic(f->images, "tcp-stream-1.img", image, cut), 0);
        assert_code(f, rewrite(f, &(struct network_plan){0}), "socket-image");
    }
}

static void names_are_printable(void **state)
{
    uint8_t name[] = "\0a\nb\xff";
    char *text = unix_name_text(&(ProtobufCBinaryData){.len = 5, .data = name});

    (void)state;
    assert_string_equal(text, "@a\\x0ab\\xff");
    free(text);
}

/* ---- ports of this machine ---- */

static void kept_ports_are_taken_and_bindable(void **state)
{
    struct port_reservation reservation = PORT_RESERVATION_INIT;
    struct port_request request = {.type = SOCK_STREAM};
    uint16_t first = 0, second = 0;

    (void)state;
    assert_int_equal(network_address_parse("127.0.0.1", &request.address), 0);
    assert_int_equal(port_reservation_add(&request, &first, &reservation), 0);
    assert_int_not_equal(first, 0);
    request.port = first;
    assert_int_equal(port_reservation_add(&request, &second, &reservation), 0);
    assert_int_not_equal(second, first);
    request.exact = true; /* as CRIU binds: what is held is no obstacle */
    assert_int_equal(port_reservation_add(&request, &second, &reservation), 0);
    assert_int_equal(second, first);
    assert_int_equal(listen(reservation.sockets[0], 1), 0);
    assert_int_equal(port_reservation_add(&request, &second, &reservation), -EADDRINUSE);
    assert_int_equal(network_address_parse("192.0.2.1", &request.address), 0);
    assert_int_equal(port_reservation_add(&request, &second, &reservation), -EADDRNOTAVAIL);
    request.freebind = true;
    assert_int_equal(port_reservation_add(&request, &second, &reservation), 0);
    port_reservation_done(&reservation);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, fixture_begin, fixture_end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(own_addresses_move),
        TEST(unknown_fields_stay),
        TEST(nothing_to_do_writes_nothing),
        TEST(missing_addresses_are_listed),
        TEST(link_local_needs_its_interface),
        TEST(link_local_connections_are_refused),
        TEST(wrong_plans_are_refused),
        TEST(both_ends_get_the_same_ports),
        TEST(listeners_keep_their_ports),
        TEST(taken_listeners_are_reported),
        TEST(shared_networks_move_only_inner_listeners),
        TEST(mapped_and_plain_are_one_connection),
        TEST(foreign_connections_become_lost),
        TEST(what_was_received_stays),
        TEST(without_a_stream_it_is_closed),
        TEST(foreign_connections_stay_or_are_refused),
        TEST(kernel_names_are_made_unique),
        TEST(copies_of_copies_have_one_suffix),
        TEST(long_names_are_refused),
        TEST(broken_images_are_refused),
        TEST(long_messages_are_read),
        TEST(every_cut_is_refused),
        TEST(broken_streams_are_refused),
        cmocka_unit_test(names_are_printable),
        TEST(kept_ports_are_taken_and_bindable),
    };

    return cmocka_run_group_tests_name("network", tests, NULL, NULL);
}
