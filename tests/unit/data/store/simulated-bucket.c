/* SPDX-License-Identifier: Apache-2.0 */
#include "simulated-bucket.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "data/store/object-reservation.h"
#include "fixture.h"

#define SIMULATED(name) __typeof__(name) simulated_##name __asm__("__wrap_" #name)

SIMULATED(artifact_token_new);
SIMULATED(clock_now_usec);
SIMULATED(clock_seconds_since);
SIMULATED(clock_sleep_msec);
SIMULATED(fd_close_others);
SIMULATED(fd_wait);
SIMULATED(leaf_done);
SIMULATED(leaf_start);
SIMULATED(transfer_channel_free);
SIMULATED(transfer_channel_new);
SIMULATED(transfer_complete);
SIMULATED(transfer_counters);
SIMULATED(transfer_date);
SIMULATED(transfer_delete_tag);
SIMULATED(transfer_fd);
SIMULATED(transfer_free);
SIMULATED(transfer_list_objects);
SIMULATED(transfer_list_tags);
SIMULATED(transfer_put_tag);
SIMULATED(transfer_set_grace);
SIMULATED(transfer_start);
SIMULATED(transfer_submit);

enum {
    PROCESSES_MAXIMUM = 512,
    BATCH_MAXIMUM = 256,
    PAGE_ENTRIES = 3,
    LATE_MSEC = 30000, /* how long after its sender has given up a request may still arrive */
};

struct machine {
    bool dead;
    uint64_t offline_until;
};

struct process {
    pthread_t thread;
    sem_t wake;
    uint64_t due; /* UINT64_MAX: it has ended */
    void (*work)(void *context);
    void *context;
    struct machine *machine, own_machine;
    bool killed;
};

struct transfer {
    unsigned grace;
    struct transfer_counters counters;
};

struct transfer_channel {
    struct transfer *transfer;
    struct transfer_request *pending[BATCH_MAXIMUM];
    unsigned count;
};

struct change {
    enum transfer_verb verb;
    char *name, *document;
};

struct bucket bucket;

static struct process processes[PROCESSES_MAXIMUM], *current;
static size_t process_count;
static uint64_t now_msec, random_state;
static sem_t finished;

unsigned simulation_random(unsigned below)
{
    return (unsigned)((fixture_random(&random_state) >> 16) % below);
}

static bool happens(unsigned one_in)
{
    return bucket.has_faults && simulation_random(one_in) == 0;
}

static void await_semaphore(sem_t *semaphore)
{
    while (sem_wait(semaphore) < 0) {
    }
}

/* Returns whether another thread runs now. */
static bool run_next(const struct process *self)
{
    struct process *next = NULL;

    for (size_t i = 0; i < process_count; i++) {
        if (processes[i].due < (next ? next->due : UINT64_MAX))
            next = &processes[i];
    }
    current = next;
    if (next)
        now_msec = next->due;
    if (next && next == self)
        return false;
    (void)sem_post(next ? &next->wake : &finished);
    return true;
}

void simulation_sleep(uint64_t msec)
{
    struct process *self = current;

    self->due = now_msec + (self->killed ? 0 : msec);
    if (run_next(self))
        await_semaphore(&self->wake);
}

static void *run_process(void *context)
{
    struct process *self = context;

    await_semaphore(&self->wake);
    self->work(self->context);
    self->due = UINT64_MAX;
    (void)run_next(NULL);
    return NULL;
}

void simulation_add(void (*work)(void *context), void *context)
{
    struct process *process = &processes[process_count];

    if (process_count++ == PROCESSES_MAXIMUM)
        abort();
    *process = (struct process){
        .due = now_msec, .work = work, .context = context, .machine = &process->own_machine};
    if (sem_init(&process->wake, 0, 0) < 0 ||
        pthread_create(&process->thread, NULL, run_process, process) != 0)
        abort();
}

void simulation_run(void)
{
    (void)sem_init(&finished, 0, 0);
    (void)run_next(NULL);
    await_semaphore(&finished);
    for (; process_count > 0; process_count--)
        (void)pthread_join(processes[process_count - 1].thread, NULL);
}

void simulation_reset(uint64_t seed)
{
    json_decref(bucket.tags);
    json_decref(bucket.objects);
    bucket.tags = json_object();
    bucket.objects = json_object();
    random_state = seed * UINT64_C(0x9e3779b97f4a7c15) + 1;
    now_msec = UINT64_C(1800000000000);
}

static void apply_change(const struct change *change)
{
    if (change->verb == TRANSFER_OBJECT_PUT) {
        (void)json_object_set_new(bucket.objects, change->name,
                                  json_integer((json_int_t)(now_msec / 1000)));
    } else if (change->verb == TRANSFER_OBJECT_DELETE) {
        bucket.on_removal(change->name);
        (void)json_object_del(bucket.objects, change->name);
    } else {
        bucket.on_tag(change->name, change->document);
        if (change->document)
            (void)json_object_set_new(bucket.tags, change->name, json_string(change->document));
        else
            (void)json_object_del(bucket.tags, change->name);
    }
}

static void arrive_late(void *context)
{
    struct change *change = context;

    simulation_sleep(simulation_random(LATE_MSEC));
    apply_change(change);
    free(change->name);
    free(change->document);
    free(change);
}

/* A request on its way to the server, or its answer on the way back. */
static int travel(const struct transfer *transfer, struct error *error)
{
    struct machine *machine = current->machine;
    uint64_t msec = simulation_random(happens(150) ? 700000 : happens(15) ? 15000 : 500);
    uint64_t limit = transfer->grace ? transfer->grace * UINT64_C(500) : UINT64_MAX;

    machine->dead = machine->dead || happens(1500);
    if (happens(1000))
        machine->offline_until = now_msec + simulation_random(900000);
    if (!machine->dead)
        simulation_sleep(msec < limit ? msec : limit);
    if (machine->dead || current->killed || now_msec < machine->offline_until || msec > limit ||
        happens(300))
        return error_set(error, "store-timeout", ETIMEDOUT, "No answer");
    return 0;
}

static int request_change(const struct transfer *transfer, enum transfer_verb verb,
                          const char *name, const char *document, struct error *error)
{
    struct change *change = allocate(sizeof *change);
    bool sent = !current->machine->dead && !current->killed;
    int r = travel(transfer, error);

    *change = (struct change){verb, text_copy(name), text_copy_or_null(document)};
    if (r < 0 && sent && simulation_random(2)) {
        simulation_add(arrive_late, change);
        return r;
    }
    if (r == 0)
        apply_change(change);
    free(change->name);
    free(change->document);
    free(change);
    return r < 0 ? r : travel(transfer, error);
}

int simulation_send(struct transfer *transfer, const struct object *object, struct error *error)
{
    struct sha256_hex hex = sha256_to_hex(&object->digest);
    int r = travel(transfer, error);

    if (r < 0 || json_object_get(bucket.objects, hex.text))
        return r;
    return request_change(transfer, TRANSFER_OBJECT_PUT, hex.text, NULL, error);
}

int simulated_transfer_put_tag(struct transfer *transfer, const char *tag, const char *document,
                               bool exclusive, struct error *error)
{
    (void)exclusive;
    return request_change(transfer, TRANSFER_TAG_PUT, tag, document, error);
}

int simulated_transfer_delete_tag(struct transfer *transfer, const char *tag, struct error *error)
{
    return request_change(transfer, TRANSFER_TAG_DELETE, tag, NULL, error);
}

/* Adds the first name after the last entry. Returns false if there is none. */
static bool list_next(json_t *map, const char *prefix, struct transfer_listing *listing)
{
    const char *last = listing->count ? listing->entries[listing->count - 1].name : "";
    const char *name, *next = NULL;
    json_t *value;

    json_object_foreach(map, name, value)
    {
        if (text_starts_with(name, prefix) && strcmp(name, last) > 0 &&
            (!next || strcmp(name, next) < 0))
            next = name;
    }
    if (!next)
        return false;
    if (ARRAY_GROW(listing->entries, listing->count) < 0)
        abort();
    listing->entries[listing->count++] =
        (struct transfer_entry){text_copy(next), 1, json_integer_value(json_object_get(map, next))};
    return true;
}

static int list_pages(const struct transfer *transfer, json_t *map, const char *prefix,
                      struct transfer_listing *ret_listing, struct error *error)
{
    struct transfer_listing listing = TRANSFER_LISTING_INIT;
    int r = travel(transfer, error);

    while (r == 0 && list_next(map, prefix, &listing)) {
        if (listing.count % PAGE_ENTRIES == 0)
            r = travel(transfer, error);
    }
    if (r == 0)
        r = travel(transfer, error);
    if (r < 0)
        transfer_listing_done(&listing);
    *ret_listing = listing;
    return r;
}

int simulated_transfer_list_tags(struct transfer *transfer, const char *prefix,
                                 struct transfer_listing *ret_listing, struct error *error)
{
    return list_pages(transfer, bucket.tags, prefix, ret_listing, error);
}

int simulated_transfer_list_objects(struct transfer *transfer, struct transfer_listing *ret_listing,
                                    struct error *error)
{
    return list_pages(transfer, bucket.objects, "", ret_listing, error);
}

int simulated_transfer_channel_new(struct transfer *transfer, struct transfer_channel **ret_channel,
                                   struct error *error)
{
    (void)error;
    *ret_channel = allocate(sizeof **ret_channel);
    (*ret_channel)->transfer = transfer;
    return 0;
}

void simulated_transfer_channel_free(struct transfer_channel *channel)
{
    free(channel);
}

void simulated_transfer_submit(struct transfer_channel *channel, struct transfer_request *request)
{
    if (channel->count == BATCH_MAXIMUM)
        abort();
    channel->pending[channel->count++] = request;
}

static int answer_get(const struct transfer *transfer, struct transfer_request *request)
{
    int r = travel(transfer, &request->error);
    const char *document = json_string_value(json_object_get(bucket.tags, request->tag));

    if (r < 0)
        return r;
    if (!document)
        return error_set(&request->error, "store-not-found", ENOENT, "No such tag");
    request->receive(request, 0, document, strlen(document));
    return 0;
}

static int answer_head(const struct transfer *transfer, struct transfer_request *request)
{
    int r = travel(transfer, &request->error);

    if (r < 0 || json_object_get(bucket.objects, sha256_to_hex(&request->object.digest).text))
        return r;
    return error_set(&request->error, "store-not-found", ENOENT, "No such object");
}

struct transfer_request *simulated_transfer_complete(struct transfer_channel *channel,
                                                     int timeout_msec)
{
    unsigned chosen = simulation_random(channel->count);
    struct transfer_request *request = channel->pending[chosen];

    (void)timeout_msec;
    channel->pending[chosen] = channel->pending[--channel->count];
    if (request->verb == TRANSFER_TAG_GET)
        request->result = answer_get(channel->transfer, request);
    else if (request->verb == TRANSFER_OBJECT_HEAD)
        request->result = answer_head(channel->transfer, request);
    else
        request->result =
            request_change(channel->transfer, request->verb,
                           sha256_to_hex(&request->object.digest).text, NULL, &request->error);
    return request;
}

int simulated_transfer_start(const struct location *location,
                             const struct transfer_options *options, struct transfer **ret_transfer,
                             struct error *error)
{
    (void)location;
    (void)options;
    (void)error;
    *ret_transfer = allocate(sizeof **ret_transfer);
    return 0;
}

void simulated_transfer_free(struct transfer *transfer)
{
    free(transfer);
}

struct transfer_counters *simulated_transfer_counters(const struct transfer *transfer)
{
    return (struct transfer_counters *)(uintptr_t)&transfer->counters;
}

int simulated_transfer_fd(const struct transfer *transfer)
{
    (void)transfer;
    return -1;
}

int64_t simulated_transfer_date(const struct transfer *transfer)
{
    (void)transfer;
    return (int64_t)(now_msec / 1000);
}

void simulated_transfer_set_grace(struct transfer *transfer, unsigned seconds)
{
    transfer->grace = seconds;
}

/* The copies that fork(2) would make. */
struct renewer {
    int (*work)(int socket, void *context);
    struct reservation reservation;
    struct object_store store;
    struct transfer transfer;
};

static void run_renewer(void *context)
{
    struct renewer *renewer = context;

    (void)renewer->work(-1, &renewer->reservation);
    free(renewer);
}

int simulated_leaf_start(int (*work)(int socket, void *context), void *context, enum leaf_life life,
                         struct leaf *ret_leaf, struct error *error)
{
    struct renewer *renewer = allocate(sizeof *renewer);

    (void)life;
    (void)error;
    renewer->work = work;
    renewer->reservation = *(struct reservation *)context;
    renewer->store = *renewer->reservation.store;
    renewer->reservation.store = &renewer->store;
    renewer->store.transfer = &renewer->transfer;
    *ret_leaf = (struct leaf){.pid = (pid_t)process_count, .socket = -1};
    simulation_add(run_renewer, renewer);
    processes[ret_leaf->pid].machine = current->machine;
    return 0;
}

void simulated_leaf_done(struct leaf *leaf)
{
    struct process *child = leaf->pid < 0 ? NULL : &processes[leaf->pid];

    if (child && child->due != UINT64_MAX) {
        child->killed = true;
        child->due = now_msec;
        simulation_sleep(1);
    }
    *leaf = LEAF_INIT;
}

int simulated_fd_wait(int fd, short events, int timeout_msec)
{
    (void)fd;
    (void)events;
    simulation_sleep((uint64_t)timeout_msec);
    return current->killed || current->machine->dead ? 0 : -ETIMEDOUT;
}

void simulated_fd_close_others(unsigned from, const int *kept, size_t count)
{
    (void)from;
    (void)kept;
    (void)count;
}

uint64_t simulated_clock_now_usec(void)
{
    return now_msec * 1000;
}

double simulated_clock_seconds_since(uint64_t start_usec)
{
    return (double)(now_msec * 1000 - start_usec) / 1e6;
}

void simulated_clock_sleep_msec(unsigned msec)
{
    simulation_sleep(msec);
}

struct artifact_token simulated_artifact_token_new(void)
{
    uint64_t random = fixture_random(&random_state);
    struct artifact_token token;

    (void)snprintf(token.text, sizeof token.text, "%016" PRIx64 "%016" PRIx64, random, random);
    return token;
}
