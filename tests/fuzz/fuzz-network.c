/* SPDX-License-Identifier: Apache-2.0 */
/* Two bytes of length, that many bytes as files.img, the rest as the stream of the socket with
 * inode 1: giving them a new network ends, and so does reading the result. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "fuzz.h"
#include "host/criu/sockets/image.h"
#include "host/criu/sockets/rewrite.h"

static int images = -1, output = -1;

static void make_directories(void)
{
    images = fuzz_directory(NULL);
    must(mkdirat(images, "o", 0700) == 0);
    output = openat(images, "o", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    must(output >= 0);
}

static int give_port(const struct port_request *request, uint16_t *ret_port, void *context)
{
    uint16_t *next = context;

    *ret_port = request->exact ? request->port : ++*next;
    return 0;
}

static void rewrite(enum foreign_policy foreign)
{
    struct network_move move;
    uint16_t next = 999;
    struct network_plan plan = {.moves = &move,
                                .move_count = 1,
                                .foreign = foreign,
                                .reserve = give_port,
                                .context = &next,
                                .clone = "c"};
    struct network_summary summary;
    struct saved_sockets saved;

    move = (struct network_move){.from_interface = "eth0", .to_interface = "eth1"};
    must(network_address_parse("10.0.0.1", &move.from) == 0);
    must(network_address_parse("10.0.0.2", &move.to) == 0);
    (void)unlinkat(output, "files.img", 0);
    if (network_rewrite(images, output, &plan, &summary, NULL) < 0 ||
        faccessat(output, "files.img", F_OK, 0) < 0)
        return;
    /* Field number 0, which nobody may write, is read by the library but not read again. */
    if (saved_sockets_read(output, &saved, NULL) == 0)
        saved_sockets_done(&saved);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    size_t length;

    if (images < 0)
        make_directories();
    if (size < 2)
        return 0;
    length = (size_t)data[0] | (size_t)data[1] << 8;
    if (length > size - 2)
        length = size - 2;
    fuzz_put(images, "files.img", data + 2, length);
    fuzz_put(images, "tcp-stream-1.img", data + 2 + length, size - 2 - length);
    rewrite(FOREIGN_CLOSE);
    rewrite(FOREIGN_KEEP);
    return 0;
}
