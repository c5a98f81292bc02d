/* SPDX-License-Identifier: Apache-2.0 */
/* A process that keeps a list sends it to each one that connects to its socket. The list is JSON in
 * a file in memory, so sending it never waits for the reader. Functions return a descriptor, 0 or a
 * negative errno. */
#pragma once

#include <jansson.h>

/* Listens on a new socket that only its owner can use. It replaces one of the same name. */
int ipc_document_listen(const char *directory, const char *name);

/* `socket_file` is such a socket, opened with O_PATH. */
int ipc_document_connect(int socket_file);

void ipc_document_send(int connection, const json_t *document);

/* -EFBIG: its text has more than `maximum` bytes. */
int ipc_document_receive(int connection, int timeout_msec, size_t maximum, json_t **ret_document);
