/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/stall.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/clock.h"
#include "base/basic/error-json.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-member.h"
#include "base/proc/ending.h"
#include "base/proc/parse.h"
#include "base/proc/sockets.h"
#include "programs/snapshotctl/auto/outcome.h"

enum {
    /* In one step. To answer the requests of `ready` takes much less. */
    BUSY_MSEC = 250,
    BUSY_BYTES = 256 << 10,
    IDLE_AND_WRONG_SECONDS = 10,
    IDLE_SECONDS = 60,
    BUSY_SECONDS = AUTO_READY_SECONDS / 2,
    /* By default, the kernel chooses no lower port (ip(7)). So higher ones are mostly internal. */
    KERNEL_PORT_LEAST = 32768,
    STATUS_LOADING = 503,
    IO_FILE_MAXIMUM = 4096,
};

static uint64_t absolute_difference(uint64_t a, uint64_t b)
{
    return a > b ? a - b : b - a;
}

bool stall_advance(struct stall *stall, struct stall_usage usage, bool looks_wrong)
{
    /* The sums fall if a process ends whose parent does not wait for it. */
    const bool is_busy =
        absolute_difference(usage.processor_msec, stall->usage.processor_msec) >= BUSY_MSEC ||
        absolute_difference(usage.bytes, stall->usage.bytes) >= BUSY_BYTES;

    stall->usage = usage;
    stall->seconds += STALL_STEP_SECONDS;
    stall->idle_seconds = is_busy ? 0 : stall->idle_seconds + STALL_STEP_SECONDS;
    return stall->seconds >= BUSY_SECONDS ||
           stall->idle_seconds >= (looks_wrong ? IDLE_AND_WRONG_SECONDS : IDLE_SECONDS);
}

void stall_excuse_busy_start(const struct stall *stall, struct error *reason)
{
    if (stall->idle_seconds < IDLE_AND_WRONG_SECONDS && error_is(reason, "hook-address"))
        (void)error_set(reason, "source-not-ready", 0, "The program is still busy with its start");
}

bool stall_has_run_out(const struct error *failure, int status, double seconds)
{
    return seconds >= AUTO_READY_SECONDS &&
           (error_is(failure, "hook-address") ||
            (error_is(failure, "hook-timeout") && status == STATUS_LOADING));
}

/* A download, or a read from a slow disk, needs little of the processor. */
static uint64_t read_moved_bytes(pid_t pid)
{
    static const char *const keys[] = {"rchar", "wchar", "read_bytes"};
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/io", (int)pid), *text = NULL;
    uint64_t bytes = 0;

    if (file_read(AT_FDCWD, path, IO_FILE_MAXIMUM, &text, NULL) < 0)
        return 0;
    for (char *rest = text, *line; (line = parse_line(&rest));) {
        for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
            const char *value = parse_value(line, keys[i]);

            bytes += value ? parse_leading_number(value) : 0;
        }
    }
    return bytes;
}

static struct stall_usage read_usage(pid_t root)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    struct stall_usage usage = {0};

    (void)process_tree_read(root, &tree, NULL);
    for (size_t i = 0; i < tree.count; i++) {
        usage.processor_msec += tree.processes[i].ticks * 1000 / (uint64_t)sysconf(_SC_CLK_TCK);
        usage.bytes += read_moved_bytes(tree.processes[i].pid);
    }
    return usage;
}

bool stall_finds_busy(pid_t root)
{
    struct stall stall = {.usage = read_usage(root)};

    while (!interrupt_recorded() && !process_is_ending(root) && stall.idle_seconds < IDLE_SECONDS) {
        for (unsigned i = 0; i < STALL_STEP_SECONDS * 10 && !interrupt_recorded(); i++)
            clock_sleep_msec(100);
        (void)stall_advance(&stall, read_usage(root), false);
        if (stall.idle_seconds == 0)
            return !process_is_ending(root);
    }
    return false;
}

static bool is_tcp_listener(const struct socket_entry *entry, const void *context)
{
    (void)context;
    return entry->family != AF_UNIX && entry->type == SOCK_STREAM &&
           entry->state == SOCKET_LISTENING;
}

/* Returns `expected` if the workload listens there, otherwise its lowest port, or 0. */
static uint16_t find_listening_port(pid_t root, uint16_t expected)
{
    CLEANUP(chosen_sockets_done) struct chosen_sockets sockets = {0};
    uint16_t lowest = 0;

    (void)chosen_sockets_read(root, is_tcp_listener, NULL, &sockets, NULL);
    for (size_t i = 0; i < sockets.count; i++) {
        const uint16_t port = chosen_socket_at(&sockets, i)->local_port;

        if (sockets.owners[i] != 0 && port == expected)
            return port;
        if (sockets.owners[i] != 0 && (lowest == 0 || port < lowest))
            lowest = port;
    }
    return lowest;
}

/* Fills `reason`, unless the attempt has not begun to ask. Returns `looks_wrong`. */
static bool explain_wait(const struct attempt *attempt, const struct auto_work *work, uint16_t port,
                         struct error *reason)
{
    const json_t *wait = json_object_get(attempt->values, "wait");
    const json_int_t status = json_integer_value(json_object_get(wait, "status"));
    const uint16_t found = port ? find_listening_port(work->root, port) : 0;

    if (found != port) {
        /* The port of a known engine is that of its flags, so another one is internal. */
        const bool is_engine = json_object_get(work->request->profile, "commands") != NULL;

        if (is_engine && found >= KERNEL_PORT_LEAST)
            (void)error_set(reason, "source-not-ready", 0, "The engine does not listen there yet");
        else if (found)
            (void)error_set(reason, "hook-address", 0, "The program listens on port %u", found);
        else
            (void)error_set(reason, "hook-address", 0, "The program listens on no port");
        return found > 0 && found < KERNEL_PORT_LEAST && !is_engine;
    }
    if (json_object_get(wait, "code"))
        (void)error_from_json(wait, reason);
    /* A request that is under way has not failed yet. */
    if (wait && (!reason->code ||
                 (port && error_is(reason, "hook-address") && attempt->gate->foreign_count == 0)))
        (void)error_set(reason, "hook-timeout", 0, "The program does not answer");
    return status != 0 && status != STATUS_LOADING;
}

char *stall_watch(struct attempt *attempt, const struct auto_work *work, uint16_t port)
{
    struct stall stall = {0};

    while (!attempt_await_result_for(attempt, STALL_STEP_SECONDS) &&
           attempt->stage < ATTEMPT_READY && !attempt->foreground->ending) {
        CLEANUP(error_done) struct error reason = ERROR_INIT;
        const uint16_t expected = attempt->gate->packets >= 0 ? attempt->gate->port : port;
        const bool looks_wrong = explain_wait(attempt, work, expected, &reason);

        if (!stall_advance(&stall, read_usage(work->root), looks_wrong) || !reason.code)
            continue;
        if (find_listening_port(work->root, expected) != expected || expected == 0)
            stall_excuse_busy_start(&stall, &reason);
        return auto_outcome_format_wait(
            json_member_text(json_object_get(attempt->values, "wait"), "action"), expected,
            &reason);
    }
    return NULL;
}
