/* SPDX-License-Identifier: Apache-2.0 */
/* Decodes protobuf messages with a limit on memory. A small message can describe a large number of
 * empty fields, each of which takes memory once decoded. */
#pragma once

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>
#include <stdint.h>

/* Returns the message, or NULL if the data is malformed or needs more than `maximum` bytes of
 * memory. The caller frees it with protobuf_c_message_free_unpacked(message, NULL). */
ProtobufCMessage *grpc_unpack(const ProtobufCMessageDescriptor *type, const uint8_t *data,
                              size_t length, size_t maximum);
