/* SPDX-License-Identifier: Apache-2.0 */
/*
 * usage: differential-server [FILE]
 *
 * A server that answers with what it has found at its start: the contents of FILE, or else files
 * below its working directory. A thread reaches those only by descriptors of folders, so no system
 * call has a whole path.
 */
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static FILE *found;

static void add_file(int folder, const char *name)
{
    char text[4096];
    int fd = openat(folder, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    ssize_t size = read(fd, text, sizeof text);
    (void)fprintf(found, "%s: %.*s; ", name, size > 0 ? (int)size : 0, text);
    close(fd);
}

static int is_page(const struct dirent *entry)
{
    const char *ending = strrchr(entry->d_name, '.');
    return ending && strcmp(ending, ".page") == 0;
}

static void add_pages(int folder, const char *name)
{
    struct dirent **entries;
    int pages = openat(folder, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (pages < 0)
        return;
    int count = scandirat(pages, ".", &entries, is_page, alphasort);
    if (count < 0)
        err(1, "%s", name);
    for (int i = 0; i < count; i++) {
        add_file(pages, entries[i]->d_name);
        free(entries[i]);
    }
    free(entries);
    close(pages);
}

static void *load_site(void *unused)
{
    struct stat status;
    int site = open("site", O_PATH | O_CLOEXEC);
    int etc = openat(site, "etc", O_PATH | O_CLOEXEC);
    if (site < 0 || etc < 0)
        err(1, "site/etc");
    add_file(etc, "main.conf");
    add_file(etc, "../override.conf");
    add_file(etc, "theme/colours");
    if (faccessat(etc, "debug", R_OK, 0) == 0)
        (void)fprintf(found, "debug; ");
    if (fstatat(site, "closed", &status, 0) == 0)
        (void)fprintf(found, "closed; ");
    add_pages(site, "pages");
    close(etc);
    close(site);
    return unused;
}

static void answer_client(int client, const char *text)
{
    char request[4096] = "";
    size_t size = 0;
    while (!strstr(request, "\r\n\r\n")) {
        ssize_t part = read(client, request + size, sizeof request - 1 - size);
        if (part <= 0)
            return;
        size += (size_t)part;
    }
    dprintf(client, "HTTP/1.0 200 OK\r\nContent-Length: %zu\r\n\r\n%s", strlen(text), text);
}

int main(int argc, char **argv)
{
    char *text;
    size_t size;
    pthread_t loader;
    const char *port = getenv("PORT");
    found = open_memstream(&text, &size);
    if (!port || !found)
        errx(1, "PORT is not set");
    if (argc > 1)
        add_file(AT_FDCWD, argv[1]);
    else if (pthread_create(&loader, NULL, load_site, NULL) != 0 || pthread_join(loader, NULL) != 0)
        errx(1, "no thread");
    if (fclose(found) != 0)
        err(1, "no memory");

    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)strtoul(port, NULL, 10)),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (listener < 0 ||
        setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) < 0 ||
        bind(listener, (struct sockaddr *)&address, sizeof address) < 0 || listen(listener, 8) < 0)
        err(1, "port %s", port);
    (void)fprintf(stderr, "listening\n");
    for (;;) {
        int client = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
        if (client < 0)
            err(1, "accept");
        answer_client(client, text);
        close(client);
    }
}
