/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A server with the routes and statuses of an inference engine. It is the engine whose name it is
 * started under, and ignores arguments that it does not know. It needs only the C library.
 *
 *     vllm serve MODEL [--enable-sleep-mode]       /sleep also needs VLLM_SERVER_DEV_MODE=1
 *     sglang serve MODEL [--enable-memory-saver]
 *     trtllm-serve MODEL [--test-sleep-config]
 *
 *     --host ADDRESS, --port PORT   127.0.0.1 and the engine's port; it prints "serving PORT"
 *     --uds PATH                    a unix socket instead
 *     --api-key KEY                 or VLLM_API_KEY
 *     --admin-api-key KEY           or SGLANG_ADMIN_API_KEY; a new SGLang pauses only with it
 *     --test-routes new|old         old: no /checkpoint, and TensorRT-LLM wants no signature
 *     --test-gpu                    weights and cache are in device memory (libcuda.so.1)
 *     --test-mapped FILE            further weights, in a shared mapping
 *     --test-reread FILE            further weights, read for each answer
 *     --test-random                 no two answers are the same
 *     --test-spoils                 it has other weights after a wake
 *     --test-breaks                 a prepare fails, and vLLM then stays in its state "failed"
 *     --test-thread                 it starts a second thread, as real engines do
 *     --test-worker                 it starts a second process, which has two threads
 *     --test-embeds                 it gives embeddings instead of text
 *     --test-listens                it gives neither, like a model for speech
 *     --test-refuses TEXT           its answer to /checkpoint/prepare, with status 400
 *     --test-loading FILE           /health says 503 as long as the file exists
 *     --test-faults FILE            read for each request. Lines of "fail PATH", "hang PATH" and
 *                                   "exit PATH"; "fail-after" and "hang-after" do the work first.
 *                                   "nan PATH" computes NaN. After "crash PATH", the worker is
 *                                   gone and all requests fail. "rank-N" in place of PATH stands
 *                                   for the requests to that data-parallel rank
 *
 * $TEST_FLAGS has further arguments, such as those that a real engine reads from --config.
 *
 * The text of an answer depends on the model's name and on all weights, except for the last byte
 * of a file: that changes only the log-probabilities. Each token fills 4 KiB of the cache, which
 * has 16 MiB. Requests for text wait while the server sleeps. Each request is printed as
 * "METHOD PATH", and one for a rank also as "rank-N". GET /test/state returns {asleep, cacheBytes,
 * born, host}; `born` is the host name at the start.
 */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <err.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum { WEIGHT_BYTES = 4 << 20, CACHE_BYTES = 16 << 20, TOKEN_BYTES = 4096, CLIENTS = 64 };
enum { NO_ANSWER_YET = 0, ANSWER_TOKENS = 4 };
enum engine { VLLM, SGLANG, TRTLLM };
enum stage { RUNNING, PREPARING, PREPARED, FAILED };

struct client {
    char request[8192];
    size_t length;
    char method[8], path[128], rank[32];
    const char *body; /* NULL until the request is complete */
    bool hangs;
};

static char **arguments;
static enum engine engine;
static enum stage stage;
static bool paused, crashed, computes_nan;
static pid_t worker;
static const char *model;
static char born[256], answer[2048];
static void *driver;
static uint64_t weights, cache; /* addresses on the device, or on the host; 0 while freed */
static void *offloaded;         /* the weights while vLLM sleeps */
static size_t cache_filled;
static const unsigned char *mapped;
static size_t mapped_bytes;
static struct client clients[CLIENTS];
static struct pollfd sockets[CLIENTS + 1]; /* the last one listens */

static bool is_same(const char *a, const char *b)
{
    return a && strcmp(a, b) == 0;
}

static char **flag_find(const char *name)
{
    for (char **argument = arguments; *argument; argument++)
        if (is_same(*argument, name))
            return argument;
    return NULL;
}

static const char *option_value(const char *name, const char *otherwise)
{
    return flag_find(name) ? flag_find(name)[1] : otherwise;
}

static bool has_old_routes(void)
{
    return is_same(option_value("--test-routes", "new"), "old");
}

#define DRIVER_CALL(name, parameters, ...)           \
    do {                                             \
        int(*function) parameters;                   \
        *(void **)&function = dlsym(driver, name);   \
        if (!function || function(__VA_ARGS__) != 0) \
            errx(1, "%s failed", name);              \
    } while (0)

static void driver_load(void)
{
    void *context;

    driver = dlopen("libcuda.so.1", RTLD_NOW);
    if (!driver)
        errx(1, "%s", dlerror());
    DRIVER_CALL("cuInit", (unsigned), 0);
    DRIVER_CALL("cuDevicePrimaryCtxRetain", (void **, int), &context, 0);
    DRIVER_CALL("cuCtxSetCurrent", (void *), context);
}

/* Not from malloc(), which would keep the contents of freed memory in the process. */
static void *host_map(size_t bytes)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (memory == MAP_FAILED)
        err(1, "mmap");
    return memory;
}

static uint64_t pool_new(size_t bytes)
{
    uint64_t address;

    if (!driver)
        return (uintptr_t)host_map(bytes);
    DRIVER_CALL("cuMemAlloc_v2", (uint64_t *, size_t), &address, bytes);
    return address;
}

static void pool_free(uint64_t *address, size_t bytes)
{
    if (driver)
        DRIVER_CALL("cuMemFree_v2", (uint64_t), *address);
    else
        (void)munmap((void *)(uintptr_t)*address, bytes);
    *address = 0;
}

static void pool_write(uint64_t address, const void *data, size_t bytes)
{
    if (driver)
        DRIVER_CALL("cuMemcpyHtoD_v2", (uint64_t, const void *, size_t), address, data, bytes);
    else
        memcpy((void *)(uintptr_t)address, data, bytes);
}

/* Returns a copy from host_map(). */
static void *weights_copy(void)
{
    void *copy = host_map(WEIGHT_BYTES);

    if (driver)
        DRIVER_CALL("cuMemcpyDtoH_v2", (void *, uint64_t, size_t), copy, weights, WEIGHT_BYTES);
    else
        memcpy(copy, (void *)(uintptr_t)weights, WEIGHT_BYTES);
    return copy;
}

static uint64_t sum_add(uint64_t sum, uint64_t value)
{
    sum = (sum ^ value) * UINT64_C(0x9e3779b97f4a7c15) + 1;
    return sum ^ sum >> 29;
}

static uint64_t sum_of_bytes(uint64_t sum, const void *data, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++)
        sum = sum_add(sum, ((const unsigned char *)data)[i]);
    return sum;
}

static void pool_fill(uint64_t address, size_t bytes, uint64_t seed)
{
    uint64_t *values = host_map(bytes);

    for (size_t i = 0; i < bytes / sizeof *values; i++)
        values[i] = seed = sum_add(seed, i);
    pool_write(address, values, bytes);
    (void)munmap(values, bytes);
}

static const unsigned char *file_map(const char *path, size_t *ret_bytes)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    off_t bytes = lseek(fd, 0, SEEK_END);
    void *data = bytes > 0 ? mmap(NULL, (size_t)bytes, PROT_READ, MAP_SHARED, fd, 0) : MAP_FAILED;

    if (data == MAP_FAILED)
        err(1, "%s", path);
    (void)close(fd);
    *ret_bytes = (size_t)bytes;
    return data;
}

static uint64_t random_word(void)
{
    uint64_t word;

    if (getrandom(&word, sizeof word, 0) != sizeof word)
        err(1, "getrandom");
    return word;
}

/* `*ret_drift` is the last byte of a file with weights. */
static uint64_t weights_sum(unsigned *ret_drift)
{
    const char *reread = option_value("--test-reread", NULL);
    size_t bytes = mapped_bytes;
    const unsigned char *file = reread ? file_map(reread, &bytes) : mapped;
    uint64_t *values = weights_copy(), sum = flag_find("--test-random") ? random_word() : 0;

    for (size_t i = 0; i < WEIGHT_BYTES / sizeof *values; i++)
        sum = sum_add(sum, values[i]);
    (void)munmap(values, WEIGHT_BYTES);
    *ret_drift = file ? file[bytes - 1] : 0;
    if (file)
        sum = sum_of_bytes(sum, file, bytes - 1);
    if (reread)
        (void)munmap((void *)file, bytes);
    return sum;
}

/* What follows the name of a member anywhere in a JSON text, or "". */
static const char *member_find(const char *body, const char *quoted_name)
{
    const char *found = strstr(body, quoted_name);

    if (!found)
        return "";
    found += strlen(quoted_name);
    return found + strspn(found, ": ");
}

static void cache_fill(size_t tokens)
{
    size_t room = CACHE_BYTES - cache_filled;
    size_t bytes = tokens < room / TOKEN_BYTES ? tokens * TOKEN_BYTES : room;

    if (bytes)
        pool_fill(cache + cache_filled, bytes, random_word());
    cache_filled += bytes;
}

static int complain(int status, const char *message)
{
    (void)snprintf(answer, sizeof answer, "{\"message\":\"%s\"}", message);
    return status;
}

static int embedding_compute(bool native)
{
    char numbers[64] = "null,null";
    unsigned drift;
    const uint64_t sum = weights_sum(&drift);

    if (!flag_find("--test-embeds"))
        return native ? complain(400, "This model does not appear to be an embedding model") : 404;
    if (!computes_nan)
        (void)snprintf(numbers, sizeof numbers, "%f,%f", (double)(sum & 0xffff) / 64, drift / 8.0);
    (void)snprintf(answer, sizeof answer, "%s{\"embedding\":[%s]}%s", native ? "" : "{\"data\":[",
                   numbers, native ? "" : "]}");
    return 200;
}

static int text_generate(const char *body, bool native)
{
    const char *prompt = member_find(body, native ? "\"text\"" : "\"prompt\"");
    unsigned long long sum;
    char numbers[256] = "";
    unsigned drift;

    if (flag_find("--test-embeds") || flag_find("--test-listens"))
        return native ? 400 : 404;
    if (computes_nan && engine == VLLM)
        return complain(400, "Out of range float values are not JSON compliant: nan");
    if (*prompt != '"' || strstr(body, "$(") || (engine == TRTLLM && !strstr(body, "\"model\"")))
        return 400;
    if (stage == FAILED)
        return 503;
    if (paused || !cache)
        return NO_ANSWER_YET;
    cache_fill(
        strtoul(member_find(body, native ? "\"max_new_tokens\"" : "\"max_tokens\""), NULL, 10));
    sum = sum_of_bytes(weights_sum(&drift), prompt, strcspn(prompt + 1, "\""));
    for (int i = 0; i < ANSWER_TOKENS; i++)
        (void)snprintf(numbers + strlen(numbers), sizeof numbers - strlen(numbers), "%s%s%f%s",
                       i ? "," : "", native ? "[" : "",
                       -(double)((sum >> 8 * i & 0xff) + 8 * drift) / 64, native ? ",7,null]" : "");
    if (computes_nan)
        (void)snprintf(numbers, sizeof numbers, native ? "[null,7],[null,7]" : "null,null");
    if (native)
        (void)snprintf(answer, sizeof answer,
                       "{\"text\":\"%016llx\",\"meta_info\":{\"id\":\"%llx\","
                       "\"output_token_logprobs\":[%s]}}",
                       sum, (unsigned long long)random_word(), numbers);
    else
        (void)snprintf(answer, sizeof answer,
                       "{\"id\":\"%llx\",\"choices\":[{\"text\":\"%016llx\","
                       "\"logprobs\":{\"token_logprobs\":[%s]}}]}",
                       (unsigned long long)random_word(), sum, numbers);
    return 200;
}

static bool can_free_memory(void)
{
    static const char *const flags[] = {"--enable-sleep-mode", "--enable-memory-saver",
                                        "--test-sleep-config"};

    return flag_find(flags[engine]);
}

static int memory_release(bool with_weights)
{
    if (!can_free_memory())
        return 200;
    if (cache)
        pool_free(&cache, CACHE_BYTES);
    cache_filled = 0;
    if (with_weights && weights) {
        offloaded = engine == VLLM ? weights_copy() : NULL; /* the others lose them */
        pool_free(&weights, WEIGHT_BYTES);
    }
    return 200;
}

static int memory_resume(void)
{
    if (!cache && weights && flag_find("--test-spoils"))
        pool_fill(weights, WEIGHT_BYTES, 1);
    if (!cache)
        cache = pool_new(CACHE_BYTES);
    if (!weights)
        weights = pool_new(WEIGHT_BYTES);
    if (offloaded) {
        pool_write(weights, offloaded, WEIGHT_BYTES);
        (void)munmap(offloaded, WEIGHT_BYTES);
        offloaded = NULL;
    }
    return 200;
}

static bool request_is(const struct client *client, const char *method, const char *path)
{
    return is_same(client->method, method) && is_same(client->path, path);
}

/* Preparing goes on in the background: the next request still finds it unfinished. */
static int checkpoint_route(const struct client *client)
{
    enum stage before = stage;

    if (stage == PREPARING) {
        stage = flag_find("--test-breaks") ? FAILED : PREPARED;
        (void)memory_release(false);
    }
    if (before == FAILED)
        return is_same(client->method, "GET") ? 500 : 400;
    if (request_is(client, "GET", "/checkpoint/status"))
        return before == PREPARED ? 200 : 503;
    if (request_is(client, "POST", "/checkpoint/prepare")) {
        if (!can_free_memory())
            return complain(400, "Preparing for a checkpoint requires --enable-memory-saver");
        if (flag_find("--kv-offloading-size"))
            return complain(400, "OffloadingConnector does not support process checkpoints");
        if (flag_find("--test-refuses"))
            return complain(400, option_value("--test-refuses", ""));
        paused = true;
        stage = before == RUNNING ? PREPARING : stage;
        return 200;
    }
    if (!request_is(client, "POST", "/checkpoint/restore"))
        return 404;
    if (before == PREPARING)
        return 400;
    stage = RUNNING;
    paused = false;
    return memory_resume();
}

static int vllm_route(const struct client *client)
{
    bool sleeps = request_is(client, "POST", "/sleep");

    if (!is_same(getenv("VLLM_SERVER_DEV_MODE"), "1") ||
        !(sleeps || request_is(client, "POST", "/wake_up")))
        return 404;
    paused = sleeps;
    return sleeps ? memory_release(true) : memory_resume();
}

static int sglang_route(const struct client *client)
{
    bool pauses = request_is(client, "POST", "/pause_generation");

    if (is_same(client->method, "POST") && client->body[0] != '{')
        return strstr(client->path, "/checkpoint/") ? 404 : 400;
    if (request_is(client, "POST", "/generate"))
        return text_generate(client->body, true);
    if (request_is(client, "POST", "/encode"))
        return embedding_compute(true);
    if (pauses || request_is(client, "POST", "/continue_generation")) {
        paused = pauses;
        return 200;
    }
    if (request_is(client, "POST", "/release_memory_occupation"))
        return memory_release(!strstr(client->body, "\"tags\"") || strstr(client->body, "weights"));
    return request_is(client, "POST", "/resume_memory_occupation") ? memory_resume() : 404;
}

static int trtllm_route(const struct client *client)
{
    bool releases = request_is(client, "POST", "/release_memory");

    if (!releases && !request_is(client, "POST", "/resume_memory"))
        return 404;
    if (!has_old_routes())
        return 401;
    if (!can_free_memory())
        return 500;
    return releases ? memory_release(!strstr(client->body, "kv_cache")) : memory_resume();
}

static int state_report(void)
{
    char host[sizeof born] = "";

    (void)gethostname(host, sizeof host - 1);
    (void)snprintf(answer, sizeof answer,
                   "{\"asleep\":%s,\"cacheBytes\":%zu,\"born\":\"%s\",\"host\":\"%s\"}",
                   paused || !cache ? "true" : "false", cache_filled, born, host);
    return 200;
}

/* 0 if the request has the key that its route wants, or else the status. */
static int key_refusal(const struct client *client)
{
    bool is_admin = engine == SGLANG && !has_old_routes() &&
                    (strstr(client->path, "/checkpoint/") || strchr(client->path, '_'));
    const char *key = is_admin ? option_value("--admin-api-key", getenv("SGLANG_ADMIN_API_KEY"))
                               : option_value("--api-key", getenv("VLLM_API_KEY"));
    const char *given = strcasestr(client->request, "\r\nAuthorization: Bearer ");

    if (!key)
        return is_admin ? 403 : 0;
    given = given ? given + strlen("\r\nAuthorization: Bearer ") : "";
    return strncmp(given, key, strlen(key)) == 0 && given[strlen(key)] == '\r' ? 0 : 401;
}

/* Returns the status, and may fill `answer`. */
static int request_route(const struct client *client)
{
    if (request_is(client, "GET", "/health"))
        return access(option_value("--test-loading", ""), F_OK) == 0 ? 503 : 200;
    if (request_is(client, "GET", "/test/state"))
        return state_report();
    if (key_refusal(client))
        return key_refusal(client);
    if (request_is(client, "GET", "/v1/models")) {
        (void)snprintf(answer, sizeof answer, "{\"data\":[{\"id\":\"%s\"}]}", model);
        return 200;
    }
    if (request_is(client, "POST", "/v1/completions"))
        return text_generate(client->body, false);
    if (request_is(client, "POST", "/v1/embeddings"))
        return embedding_compute(false);
    if (strstr(client->path, "/checkpoint/") && !has_old_routes() &&
        (engine == SGLANG || (engine == VLLM && can_free_memory())))
        return checkpoint_route(client);
    return engine == VLLM     ? vllm_route(client)
           : engine == SGLANG ? sglang_route(client)
                              : trtllm_route(client);
}

static bool fault_is_set(const char *kind, const char *path)
{
    FILE *file = fopen(option_value("--test-faults", ""), "re");
    char listed_kind[32], listed_path[128];
    bool found = false;

    while (file && !found && fscanf(file, "%31s %127s", listed_kind, listed_path) == 2)
        found = is_same(listed_kind, kind) && is_same(listed_path, path);
    if (file)
        (void)fclose(file);
    return found;
}

static bool request_has_fault(const struct client *client, const char *kind)
{
    return fault_is_set(kind, client->path) || fault_is_set(kind, client->rank);
}

static void client_close(size_t index)
{
    (void)close(sockets[index].fd);
    sockets[index].fd = -1;
    memset(&clients[index], 0, sizeof clients[index]);
}

static void client_answer(size_t index)
{
    struct client *client = &clients[index];
    int status = 500;

    (void)snprintf(answer, sizeof answer, "{}");
    if (fault_is_set("exit", client->path))
        _exit(1);
    if (worker > 0 && !crashed && fault_is_set("crash", client->path))
        crashed = kill(worker, SIGKILL) == 0 && waitpid(worker, NULL, 0) == worker;
    computes_nan = request_has_fault(client, "nan");
    client->hangs = fault_is_set("hang", client->path);
    if (crashed)
        status = complain(500, "EngineCore encountered an issue");
    else if (!client->hangs && !request_has_fault(client, "fail"))
        status = request_route(client);
    client->hangs = client->hangs || fault_is_set("hang-after", client->path);
    if (fault_is_set("fail-after", client->path))
        status = 500;
    if (client->hangs || status == NO_ANSWER_YET)
        return;
    (void)dprintf(sockets[index].fd,
                  "HTTP/1.1 %d Status\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n"
                  "Connection: close\r\n\r\n%s",
                  status, strlen(answer), answer);
    client_close(index);
}

static void client_note_rank(struct client *client)
{
    const char *header = strcasestr(client->request, "\r\nX-data-parallel-rank:");
    const char *rank = engine == SGLANG ? member_find(client->body, "\"routed_dp_rank\"")
                       : header         ? strchr(header, ':') + 1
                                        : "";

    if (!*rank)
        return;
    (void)snprintf(client->rank, sizeof client->rank, "rank-%lu", strtoul(rank, NULL, 10));
    (void)dprintf(STDOUT_FILENO, "%s\n", client->rank);
}

static void client_read(size_t index)
{
    struct client *client = &clients[index];
    ssize_t got = read(sockets[index].fd, client->request + client->length,
                       sizeof client->request - 1 - client->length);
    const char *end, *length;

    if (got <= 0) {
        client_close(index);
        return;
    }
    client->length += (size_t)got;
    end = strstr(client->request, "\r\n\r\n");
    length = strcasestr(client->request, "\r\nContent-Length:");
    if (!end || (length && strlen(end + 4) < strtoul(strchr(length, ':') + 1, NULL, 10)))
        return;
    client->body = end + 4;
    (void)sscanf(client->request, "%7s %127[^? ]", client->method, client->path);
    (void)dprintf(STDOUT_FILENO, "%s %s\n", client->method, client->path);
    client_note_rank(client);
}

static int listener_open(void)
{
    const char *path = option_value("--uds", NULL);
    const char *port = option_value("--port", engine == SGLANG ? "30000" : "8000");
    struct sockaddr_in inet = {.sin_family = AF_INET,
                               .sin_port = htons((uint16_t)strtoul(port, NULL, 10))};
    struct sockaddr_un local = {.sun_family = AF_UNIX};
    struct sockaddr *address = path ? (struct sockaddr *)&local : (struct sockaddr *)&inet;
    socklen_t size = path ? sizeof local : sizeof inet;
    int fd = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;

    (void)snprintf(local.sun_path, sizeof local.sun_path, "%s", path ? path : "");
    if (fd < 0 || inet_pton(AF_INET, option_value("--host", "127.0.0.1"), &inet.sin_addr) != 1 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) < 0 ||
        bind(fd, address, size) < 0 || listen(fd, CLIENTS) < 0 ||
        getsockname(fd, address, &size) < 0)
        err(1, "could not listen");
    (void)dprintf(STDOUT_FILENO, "serving %u\n", ntohs(inet.sin_port));
    return fd;
}

static void clients_serve(void)
{
    size_t unused = 0;

    if (poll(sockets, CLIENTS + 1, -1) < 0)
        return;
    for (size_t i = 0; i < CLIENTS; i++)
        if (sockets[i].revents)
            client_read(i);
    /* Twice, because a request may wake the server for those that wait before it. */
    for (size_t i = 0; i < 2 * (size_t)CLIENTS; i++)
        if (clients[i % CLIENTS].body && !clients[i % CLIENTS].hangs)
            client_answer(i % CLIENTS);
    while (unused < CLIENTS && sockets[unused].fd >= 0)
        unused++;
    if (sockets[CLIENTS].revents && unused < CLIENTS)
        sockets[unused].fd = accept4(sockets[CLIENTS].fd, NULL, NULL, SOCK_CLOEXEC);
}

static void server_end(int number)
{
    (void)number;
    if (worker > 0 && !crashed)
        (void)kill(worker, SIGKILL);
    _exit(0);
}

static void *thread_idle(void *unused)
{
    for (;;)
        (void)pause();
    return unused;
}

static void thread_start(void)
{
    if (pthread_create(&(pthread_t){0}, NULL, thread_idle, NULL) != 0)
        errx(1, "could not start a thread");
}

/* Returns when it has its thread. */
static void worker_start(void)
{
    int started[2];

    if (pipe(started) < 0 || (worker = fork()) < 0)
        err(1, "could not start the worker");
    if (worker == 0)
        thread_start();
    (void)close(started[1]);
    (void)!read(started[0], &(char){0}, 1);
    (void)close(started[0]);
    if (worker == 0)
        (void)thread_idle(NULL);
}

static void arguments_collect(int argc, char **argv)
{
    static char flags[1024];
    size_t count = (size_t)argc;

    (void)snprintf(flags, sizeof flags, "%s", getenv("TEST_FLAGS") ? getenv("TEST_FLAGS") : "");
    arguments = host_map((count + sizeof flags) * sizeof *arguments);
    memcpy(arguments, argv, count * sizeof *argv);
    for (char *rest = flags; (arguments[count] = strtok_r(NULL, " ", &rest));)
        count++;
}

int main(int argc, char **argv)
{
    int first = argc > 1 && is_same(argv[1], "serve") ? 2 : 1;

    arguments_collect(argc, argv);
    engine = is_same(basename(argv[0]), "sglang")         ? SGLANG
             : is_same(basename(argv[0]), "trtllm-serve") ? TRTLLM
                                                          : VLLM;
    model = option_value("--model-path", first < argc ? argv[first] : "model");
    (void)signal(SIGTERM, server_end);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)gethostname(born, sizeof born - 1);
    if (flag_find("--test-worker"))
        worker_start();
    if (flag_find("--test-thread"))
        thread_start();
    if (flag_find("--test-gpu"))
        driver_load();
    if (flag_find("--test-mapped"))
        mapped = file_map(option_value("--test-mapped", ""), &mapped_bytes);
    (void)memory_resume();
    pool_fill(weights, WEIGHT_BYTES, sum_of_bytes(0, model, strlen(model)));
    for (size_t i = 0; i <= CLIENTS; i++)
        sockets[i] = (struct pollfd){.fd = i < CLIENTS ? -1 : listener_open(), .events = POLLIN};
    for (;;)
        clients_serve();
}
