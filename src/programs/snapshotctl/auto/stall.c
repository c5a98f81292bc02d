/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/stall.h"

#include <stdlib.h>
#include <sys/socket.h>

#include "base/basic/clock.h"
#include "base/basic/error-json.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-member.h"
#include "base/proc/ending.h"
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
};

bool stall_advance(struct stall *stall, struct tree_usage usage, bool looks_wrong)
{
    const struct tree_usage used = tree_usage_difference(usage, stall->usage);
    const bool is_busy = used.processor_msec >= BUSY_MSEC || used.bytes >= BUSY_BYTES;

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

bool stall_finds_busy(pid_t root)
{
    struct stall stall = {.usage = tree_usage_read(root)};

    while (!interrupt_recorded() && !process_is_ending(root) && stall.idle_seconds < IDLE_SECONDS) {
        for (unsigned i = 0; i < STALL_STEP_SECONDS * 10 && !interrupt_recorded(); i++)
            clock_sleep_msec(100);
        (void)stall_advance(&stall, tree_usage_read(root), false);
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

        if (!stall_advance(&stall, tree_usage_read(work->root), looks_wrong) || !reason.code)
            continue;
        if (find_listening_port(work->root, expected) != expected || expected == 0)
            stall_excuse_busy_start(&stall, &reason);
        return auto_outcome_format_wait(
            json_member_text(json_object_get(attempt->values, "wait"), "action"), expected,
            &reason);
    }
    return NULL;
}
