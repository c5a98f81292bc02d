/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The addresses of a registry and of its mirrors, with their certificates. They come from
 * $STASIS_STORE_MIRROR, and from the directories in which containerd, Docker and Podman keep their
 * settings for each registry ($STASIS_REGISTRY_HOSTS).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/basic/error.h"

#define DOCKER_HUB "registry-1.docker.io"

enum { ENDPOINT_HEADERS_MAXIMUM = 16, MIRRORS_MAXIMUM = 16 };

struct registry_endpoint {
    const char *scheme; /* "https", "http", or NULL if the settings leave it open */
    char *host;         /* HOST or HOST:PORT */
    char *path;         /* of the API, mostly "/v2" */
    char *authorities;  /* certificates as PEM that are trusted besides the usual ones, or NULL */
    char *client_certificate, *client_key;       /* files, or NULL */
    char *identity;                              /* their contents, from endpoints_find() */
    char *headers[ENDPOINT_HEADERS_MAXIMUM + 1]; /* "Name: value", up to NULL */
};

/* Members of a `struct wire_request`. They also apply to the servers that an endpoint refers to. */
#define ENDPOINT_CERTIFICATES(endpoint) \
    .authorities = (endpoint)->authorities, .identity = (endpoint)->identity

struct endpoints {
    char *name; /* of the registry, as mirrors know it: "docker.io" for Docker Hub */
    struct registry_endpoint origin;
    struct registry_endpoint mirrors[MIRRORS_MAXIMUM]; /* in the order in which they are tried */
    size_t mirror_count;
};

#define ENDPOINTS_INIT ((struct endpoints){0})

/* "store-setting": a variable is wrong. The files belong to other programs, so a mistake in them is
 * only logged. */
int endpoints_find(const char *registry, struct endpoints *ret_endpoints, struct error *error);

/* Adds what the text of a hosts.toml says to `endpoints`, which has its name and the host of its
 * origin. The files that it names are relative to `directory`. "store-setting". */
int endpoints_read_hosts(struct endpoints *endpoints, const char *text, const char *directory,
                         struct error *error);

void endpoints_done(struct endpoints *endpoints);

/* Whether this is one of the names of Docker Hub. */
bool is_docker_hub(const char *host);
