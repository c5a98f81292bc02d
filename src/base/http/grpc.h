/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client for gRPC services on this machine, such as container runtimes. It uses HTTP/2 without
 * TLS over a unix socket (grpc/grpc, doc/PROTOCOL-HTTP2.md), and protobuf-c for messages. Request
 * and answer of a call are one message each. Answers are not trusted: sizes, memory and time are
 * limited, and texts are cleaned before they appear in messages.
 *
 * The connection is reused for further calls if the installed libcurl supports it, and restored
 * when it was lost. A signal ends a call with "interrupted" (base/basic/interrupt.h). Errors of
 * every call: "grpc-unreachable"  can't connect to the socket           errno of connect(2)
 * "grpc-lost" the connection broke within the call  -ECONNRESET "grpc-timeout"      no complete
 * answer in time -ETIMEDOUT "grpc-protocol"     the answer is not valid gRPC          -EBADMSG
 * "grpc-too-large" a message is larger than the maximum  -EMSGSIZE "grpc-not-found"    status
 * NOT_FOUND -ENOENT "grpc-unsupported"  status UNIMPLEMENTED                  -EOPNOTSUPP
 *   "grpc-refused"      any other status than OK              -EREMOTEIO
 */
#pragma once

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>

#include "base/basic/error.h"

#define GRPC_MESSAGE_MAXIMUM ((size_t)16 << 20) /* the limit of the kubelet for its runtime */

/* The maximum memory of a decoded message (base/http/grpc-memory.h). */
#define GRPC_MEMORY_MAXIMUM ((size_t)128 << 20)

struct grpc;

/* Creates a client. It connects with the first call. "grpc-unreachable": the path is not absolute
 * or too long for a socket. */
int grpc_open(const char *socket_path, struct grpc **ret, struct error *error);

void grpc_free(struct grpc *grpc);

struct grpc_call {
    const ProtobufCServiceDescriptor *service;
    const char *method; /* name of a method of the service */
    const ProtobufCMessage *request;
    unsigned timeout_msec; /* for the whole call; not 0 */
};

/* Sends a request and returns the answer, whose type the service defines. The caller frees it with
 * protobuf_c_message_free_unpacked(answer, NULL). */
int grpc_unary(struct grpc *grpc, const struct grpc_call *call, ProtobufCMessage **ret_answer,
               struct error *error);
