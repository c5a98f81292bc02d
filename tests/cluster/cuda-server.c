/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An HTTP server on port 8080 that knows nothing of snapshots, and keeps all it knows in device
 * memory. Like an inference server, it reads its configuration once, at its start: arguments, the
 * variables SERVER_*, and the first line of each file that an argument @PATH names. It listens
 * after SERVER_LOAD_SECONDS. Each answer has lines of NAME=VALUE:
 *
 *     arguments, SERVER_*, @PATH    the configuration
 *     sum                           of "weights" that are computed from the configuration
 *     born                          the host name at the start: another pod's if it was restored
 *     host                          the host name now
 */
#include <netinet/in.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "must.h"

enum { PORT = 8080, WEIGHTS = 1 << 20, TEXT_SIZE = 8192, HOST_SIZE = 256 };

struct model {
    char configuration[TEXT_SIZE];
    char born[HOST_SIZE];
    uint64_t weights[WEIGHTS];
};

static uint64_t mix_in(uint64_t sum, uint64_t value)
{
    return (sum ^ value) * UINT64_C(0x100000001b3) + (sum >> 29);
}

static void describe_file(FILE *text, const char *path)
{
    FILE *file = fopen(path, "re");
    char line[1024] = "";

    if (!file)
        fail("could not open %s", path);
    if (fgets(line, sizeof line, file))
        line[strcspn(line, "\n")] = '\0';
    (void)fclose(file);
    (void)fprintf(text, "@%s=%s\n", path, line);
}

static void read_configuration(struct model *model, char **arguments)
{
    FILE *text = fmemopen(model->configuration, sizeof model->configuration - 1, "w");

    if (!text)
        fail("no memory");
    (void)fputs("arguments=", text);
    for (char **argument = arguments; *argument; argument++)
        (void)fprintf(text, "%s%s", argument == arguments ? "" : " ", *argument);
    (void)fputs("\n", text);
    for (char **variable = environ; *variable; variable++) {
        if (strncmp(*variable, "SERVER_", strlen("SERVER_")) == 0)
            (void)fprintf(text, "%s\n", *variable);
    }
    for (char **argument = arguments; *argument; argument++) {
        if (**argument == '@')
            describe_file(text, *argument + 1);
    }
    (void)fclose(text);
}

static struct model *model_new(void)
{
    struct model *model = calloc(1, sizeof *model);

    if (!model)
        fail("no memory");
    return model;
}

/* Returns its address on the device. No copy stays on the host. */
static uint64_t model_load(char **arguments)
{
    struct model *model = model_new();
    uint64_t address, value = 1;
    void *context;
    int device;

    read_configuration(model, arguments);
    (void)gethostname(model->born, sizeof model->born - 1);
    for (const char *c = model->configuration; *c; c++)
        value = mix_in(value, (unsigned char)*c);
    for (size_t i = 0; i < WEIGHTS; i++)
        model->weights[i] = value = mix_in(value, i);
    must(cuInit(0));
    must(cuDeviceGet(&device, 0));
    must(cuDevicePrimaryCtxRetain(&context, device));
    must(cuCtxSetCurrent(context));
    must(cuMemAlloc_v2(&address, sizeof *model));
    must(cuMemcpyHtoD_v2(address, model, sizeof *model));
    free(model);
    return address;
}

static void answer_from_device(int client, uint64_t address)
{
    struct model *model = model_new();
    char host[HOST_SIZE] = "";
    uint64_t sum = 0;

    must(cuMemcpyDtoH_v2(model, address, sizeof *model));
    for (size_t i = 0; i < WEIGHTS; i++)
        sum = mix_in(sum, model->weights[i]);
    (void)gethostname(host, sizeof host - 1);
    (void)dprintf(client, "HTTP/1.0 200 OK\r\n\r\n%ssum=%016llx\nborn=%s\nhost=%s\n",
                  model->configuration, (unsigned long long)sum, model->born, host);
    free(model);
}

static int listen_on_port(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;

    if (listener < 0 || setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) < 0 ||
        bind(listener, (struct sockaddr *)&address, sizeof address) < 0 || listen(listener, 16) < 0)
        fail("could not listen");
    return listener;
}

static void end_at_once(int number)
{
    (void)number;
    _exit(0);
}

int main(int argc, char **argv)
{
    const char *seconds = getenv("SERVER_LOAD_SECONDS");
    uint64_t address;
    int listener;

    (void)argc;
    (void)signal(SIGTERM, end_at_once);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)dprintf(STDOUT_FILENO, "loading\n");
    address = model_load(argv + 1);
    (void)sleep(seconds ? (unsigned)strtoul(seconds, NULL, 10) : 0);
    listener = listen_on_port();
    (void)dprintf(STDOUT_FILENO, "serving\n");
    for (;;) {
        int client = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
        char request[4096];

        if (client < 0)
            continue;
        if (read(client, request, sizeof request) > 0)
            answer_from_device(client, address);
        (void)close(client);
    }
}
