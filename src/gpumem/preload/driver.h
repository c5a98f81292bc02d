/* SPDX-License-Identifier: Apache-2.0 */
/* Functions of the vendor's library that this library calls itself, without the gate. */
#pragma once

#include <stdbool.h>

#include "cuda/memory-abi.h"

struct driver {
    stasis_cu_get_proc_address *get_proc_address_v2; /* NULL before CUDA 12 */
    stasis_cu_get_proc_address_v1 *get_proc_address;
    stasis_cu_device_get_count *device_get_count;
    stasis_cu_device_get_uuid *device_get_uuid;
    stasis_cu_device_get_attribute *device_get_attribute;
    stasis_cu_ctx_get_current *ctx_get_current;
    stasis_cu_ctx_set_current *ctx_set_current;
    stasis_cu_ctx_get_device *ctx_get_device;
    stasis_cu_ctx_get_flags *ctx_get_flags;
    stasis_cu_ctx_set_flags *ctx_set_flags; /* NULL before CUDA 12.1 */
    stasis_cu_ctx_synchronize *ctx_synchronize;
    stasis_cu_ctx_synchronize_v2 *ctx_synchronize_v2; /* NULL before CUDA 13 */
    stasis_cu_ctx_enable_peer_access *ctx_enable_peer_access;
    stasis_cu_ctx_destroy *ctx_destroy;
    stasis_cu_primary_context_retain *primary_context_retain; /* these may be NULL */
    stasis_cu_primary_context_get_state *primary_context_get_state;
    stasis_cu_primary_context_end *primary_context_release, *primary_context_release_v2;
    stasis_cu_primary_context_end *primary_context_reset, *primary_context_reset_v2;
    stasis_cu_mem_alloc *mem_alloc;
    stasis_cu_mem_free *mem_free;
    stasis_cu_mem_free_async *mem_free_async, *mem_free_async_ptsz;
    stasis_cu_mem_get_info *mem_get_info;
    stasis_cu_mem_get_address_range *mem_get_address_range;
    stasis_cu_pointer_get_attribute *pointer_get_attribute;
    stasis_cu_pointer_get_attributes *pointer_get_attributes;
    stasis_cu_pointer_set_attribute *pointer_set_attribute;
    stasis_cu_mem_address_reserve *mem_address_reserve;
    stasis_cu_mem_address_free *mem_address_free;
    stasis_cu_mem_create *mem_create;
    stasis_cu_mem_release *mem_release;
    stasis_cu_mem_map *mem_map;
    stasis_cu_mem_unmap *mem_unmap;
    stasis_cu_mem_set_access *mem_set_access;
    stasis_cu_mem_export *mem_export;
    stasis_cu_mem_import *mem_import;
    stasis_cu_mem_retain_handle *mem_retain_handle;
    stasis_cu_mem_get_properties *mem_get_properties;
    stasis_cu_multicast_create *multicast_create; /* these four may be NULL */
    stasis_cu_multicast_add_device *multicast_add_device;
    stasis_cu_multicast_bind_mem *multicast_bind_mem;
    stasis_cu_multicast_bind_mem_v2 *multicast_bind_mem_v2;
    stasis_cu_ipc_get_mem_handle *ipc_get_mem_handle;
    stasis_cu_ipc_open_mem_handle *ipc_open_mem_handle;
    stasis_cu_ipc_close_mem_handle *ipc_close_mem_handle;
    stasis_cu_copy *copy, *copy_ptds, *copy_on_device, *copy_on_device_ptds;
    stasis_cu_copy_async *copy_async, *copy_async_ptsz;
    stasis_cu_copy_async *copy_on_device_async, *copy_on_device_async_ptsz;
    stasis_cu_copy_peer *copy_peer, *copy_peer_ptds;
    stasis_cu_copy_peer_async *copy_peer_async, *copy_peer_async_ptsz;
    stasis_cu_event_create *event_create;
    stasis_cu_event_destroy *event_destroy;
    stasis_cu_event_record *event_record, *event_record_ptsz;
    stasis_cu_event_query *event_query;
    stasis_cu_event_synchronize *event_synchronize;
    stasis_cu_stream_synchronize *stream_synchronize, *stream_synchronize_ptsz;
    stasis_cu_stream_get_context *stream_get_context;
    stasis_cu_stream_begin_capture *stream_begin_capture, *stream_begin_capture_ptsz;
    stasis_cu_stream_begin_capture_to_graph *stream_begin_capture_to_graph;
    stasis_cu_stream_begin_capture_to_graph *stream_begin_capture_to_graph_ptsz;
    stasis_cu_stream_end_capture *stream_end_capture, *stream_end_capture_ptsz;
    stasis_cu_stream_is_capturing *stream_is_capturing, *stream_is_capturing_ptsz;
    /* The rest may be NULL. */
    stasis_cu_copy_batch *copy_batch, *copy_batch_ptsz;
    stasis_cu_copy_batch_v1 *copy_batch_v1, *copy_batch_v1_ptsz;
    stasis_cu_copy_with_attributes *copy_with_attributes, *copy_with_attributes_ptsz;
    stasis_cu_stream_begin_capture_to_cig *stream_begin_capture_to_cig,
        *stream_begin_capture_to_cig_ptsz;
    stasis_cu_stream_capture_step *stream_begin_capture_v1, *stream_begin_capture_v1_ptsz;
    stasis_cu_stream_begin_recapture *stream_begin_recapture, *stream_begin_recapture_ptsz;
    stasis_cu_stream_capture_step *stream_end_capture_to_cig, *stream_end_capture_to_cig_ptsz;
    stasis_cu_endpoint_create *endpoint_create;
    stasis_cu_endpoint_import *endpoint_import;
    stasis_cu_endpoint_destroy *endpoint_destroy;
    stasis_cu_endpoint_bind_mem *endpoint_bind_mem;
};

extern struct driver driver;

/* Whether the driver has all functions that are needed. */
bool driver_is_usable(void);

/* Looks up the functions. `find`: dlsym(3) of the C library. */
void driver_fill(void *library, void *(*find)(void *library, const char *name));
