/* SPDX-License-Identifier: Apache-2.0 */
#include "gpumem/preload/driver.h"

#include <stddef.h>
#include <string.h>

enum { FIRST_VERSION = 11030 }; /* of CUDA that has cuGetProcAddress */

struct driver driver;

static const struct {
    const char *name;
    size_t offset;
    bool optional;
} functions[] = {
    {"cuGetProcAddress_v2", offsetof(struct driver, get_proc_address_v2), true},
    {"cuGetProcAddress", offsetof(struct driver, get_proc_address), true},
    {"cuDeviceGetCount", offsetof(struct driver, device_get_count), false},
    {"cuDeviceGetUuid", offsetof(struct driver, device_get_uuid), false},
    {"cuDeviceGetAttribute", offsetof(struct driver, device_get_attribute), false},
    {"cuCtxGetCurrent", offsetof(struct driver, ctx_get_current), false},
    {"cuCtxSetCurrent", offsetof(struct driver, ctx_set_current), false},
    {"cuCtxGetDevice", offsetof(struct driver, ctx_get_device), false},
    {"cuCtxGetFlags", offsetof(struct driver, ctx_get_flags), true},
    {"cuCtxSetFlags", offsetof(struct driver, ctx_set_flags), true},
    {"cuCtxSynchronize", offsetof(struct driver, ctx_synchronize), false},
    {"cuCtxEnablePeerAccess", offsetof(struct driver, ctx_enable_peer_access), true},
    {"cuCtxDestroy_v2", offsetof(struct driver, ctx_destroy), true},
    {"cuDevicePrimaryCtxRetain", offsetof(struct driver, primary_context_retain), true},
    {"cuDevicePrimaryCtxGetState", offsetof(struct driver, primary_context_get_state), true},
    {"cuDevicePrimaryCtxRelease", offsetof(struct driver, primary_context_release), true},
    {"cuDevicePrimaryCtxRelease_v2", offsetof(struct driver, primary_context_release_v2), true},
    {"cuDevicePrimaryCtxReset", offsetof(struct driver, primary_context_reset), true},
    {"cuDevicePrimaryCtxReset_v2", offsetof(struct driver, primary_context_reset_v2), true},
    {"cuMemAlloc_v2", offsetof(struct driver, mem_alloc), false},
    {"cuMemFree_v2", offsetof(struct driver, mem_free), false},
    {"cuMemFreeAsync", offsetof(struct driver, mem_free_async), true},
    {"cuMemFreeAsync_ptsz", offsetof(struct driver, mem_free_async_ptsz), true},
    {"cuMemGetAddressRange_v2", offsetof(struct driver, mem_get_address_range), false},
    {"cuPointerGetAttribute", offsetof(struct driver, pointer_get_attribute), false},
    {"cuPointerGetAttributes", offsetof(struct driver, pointer_get_attributes), false},
    {"cuPointerSetAttribute", offsetof(struct driver, pointer_set_attribute), true},
    {"cuMemAddressReserve", offsetof(struct driver, mem_address_reserve), false},
    {"cuMemAddressFree", offsetof(struct driver, mem_address_free), false},
    {"cuMemCreate", offsetof(struct driver, mem_create), false},
    {"cuMemRelease", offsetof(struct driver, mem_release), false},
    {"cuMemMap", offsetof(struct driver, mem_map), false},
    {"cuMemUnmap", offsetof(struct driver, mem_unmap), false},
    {"cuMemSetAccess", offsetof(struct driver, mem_set_access), false},
    {"cuMemExportToShareableHandle", offsetof(struct driver, mem_export), false},
    {"cuMemImportFromShareableHandle", offsetof(struct driver, mem_import), false},
    {"cuMemRetainAllocationHandle", offsetof(struct driver, mem_retain_handle), false},
    {"cuMemGetAllocationPropertiesFromHandle", offsetof(struct driver, mem_get_properties), false},
    {"cuMulticastCreate", offsetof(struct driver, multicast_create), true},
    {"cuMulticastAddDevice", offsetof(struct driver, multicast_add_device), true},
    {"cuMulticastBindMem", offsetof(struct driver, multicast_bind_mem), true},
    {"cuMulticastBindMem_v2", offsetof(struct driver, multicast_bind_mem_v2), true},
    {"cuIpcGetMemHandle", offsetof(struct driver, ipc_get_mem_handle), true},
    {"cuIpcOpenMemHandle_v2", offsetof(struct driver, ipc_open_mem_handle), true},
    {"cuIpcCloseMemHandle", offsetof(struct driver, ipc_close_mem_handle), true},
    {"cuMemcpy", offsetof(struct driver, copy), false},
    {"cuMemcpy_ptds", offsetof(struct driver, copy_ptds), false},
    {"cuMemcpyDtoD_v2", offsetof(struct driver, copy_on_device), false},
    {"cuMemcpyDtoD_v2_ptds", offsetof(struct driver, copy_on_device_ptds), false},
    {"cuMemcpyAsync", offsetof(struct driver, copy_async), false},
    {"cuMemcpyAsync_ptsz", offsetof(struct driver, copy_async_ptsz), false},
    {"cuMemcpyDtoDAsync_v2", offsetof(struct driver, copy_on_device_async), false},
    {"cuMemcpyDtoDAsync_v2_ptsz", offsetof(struct driver, copy_on_device_async_ptsz), false},
    {"cuMemcpyPeer", offsetof(struct driver, copy_peer), false},
    {"cuMemcpyPeer_ptds", offsetof(struct driver, copy_peer_ptds), false},
    {"cuMemcpyPeerAsync", offsetof(struct driver, copy_peer_async), false},
    {"cuMemcpyPeerAsync_ptsz", offsetof(struct driver, copy_peer_async_ptsz), false},
    {"cuEventCreate", offsetof(struct driver, event_create), false},
    {"cuEventDestroy_v2", offsetof(struct driver, event_destroy), false},
    {"cuEventRecord", offsetof(struct driver, event_record), false},
    {"cuEventRecord_ptsz", offsetof(struct driver, event_record_ptsz), false},
    {"cuEventQuery", offsetof(struct driver, event_query), false},
    {"cuCtxSynchronize_v2", offsetof(struct driver, ctx_synchronize_v2), true},
    {"cuStreamSynchronize", offsetof(struct driver, stream_synchronize), true},
    {"cuStreamSynchronize_ptsz", offsetof(struct driver, stream_synchronize_ptsz), true},
    {"cuEventSynchronize", offsetof(struct driver, event_synchronize), true},
    {"cuMemGetInfo_v2", offsetof(struct driver, mem_get_info), true},
    {"cuStreamGetCtx", offsetof(struct driver, stream_get_context), false},
    {"cuStreamBeginCapture_v2", offsetof(struct driver, stream_begin_capture), true},
    {"cuStreamBeginCapture_v2_ptsz", offsetof(struct driver, stream_begin_capture_ptsz), true},
    {"cuStreamBeginCaptureToGraph", offsetof(struct driver, stream_begin_capture_to_graph), true},
    {"cuStreamBeginCaptureToGraph_ptsz",
     offsetof(struct driver, stream_begin_capture_to_graph_ptsz), true},
    {"cuStreamEndCapture", offsetof(struct driver, stream_end_capture), true},
    {"cuStreamEndCapture_ptsz", offsetof(struct driver, stream_end_capture_ptsz), true},
    {"cuStreamIsCapturing", offsetof(struct driver, stream_is_capturing), true},
    {"cuStreamIsCapturing_ptsz", offsetof(struct driver, stream_is_capturing_ptsz), true},
    {"cuMemcpyBatchAsync_v2", offsetof(struct driver, copy_batch), true},
    {"cuMemcpyBatchAsync_v2_ptsz", offsetof(struct driver, copy_batch_ptsz), true},
    {"cuMemcpyBatchAsync", offsetof(struct driver, copy_batch_v1), true},
    {"cuMemcpyBatchAsync_ptsz", offsetof(struct driver, copy_batch_v1_ptsz), true},
    {"cuMemcpyWithAttributesAsync", offsetof(struct driver, copy_with_attributes), true},
    {"cuMemcpyWithAttributesAsync_ptsz", offsetof(struct driver, copy_with_attributes_ptsz), true},
    {"cuStreamBeginCaptureToCig", offsetof(struct driver, stream_begin_capture_to_cig), true},
    {"cuStreamBeginCaptureToCig_ptsz", offsetof(struct driver, stream_begin_capture_to_cig_ptsz),
     true},
    {"cuStreamBeginCapture", offsetof(struct driver, stream_begin_capture_v1), true},
    {"cuStreamBeginCapture_ptsz", offsetof(struct driver, stream_begin_capture_v1_ptsz), true},
    {"cuStreamBeginRecaptureToGraph", offsetof(struct driver, stream_begin_recapture), true},
    {"cuStreamBeginRecaptureToGraph_ptsz", offsetof(struct driver, stream_begin_recapture_ptsz),
     true},
    {"cuStreamEndCaptureToCig", offsetof(struct driver, stream_end_capture_to_cig), true},
    {"cuStreamEndCaptureToCig_ptsz", offsetof(struct driver, stream_end_capture_to_cig_ptsz), true},
    {"cuLogicalEndpointCreate", offsetof(struct driver, endpoint_create), true},
    {"cuLogicalEndpointImport", offsetof(struct driver, endpoint_import), true},
    {"cuLogicalEndpointDestroy", offsetof(struct driver, endpoint_destroy), true},
    {"cuLogicalEndpointBindMem", offsetof(struct driver, endpoint_bind_mem), true},
};

static bool usable;

bool driver_is_usable(void)
{
    return usable;
}

/* Functions are recognised by their addresses (functions.c). A driver that returns others from
 * cuGetProcAddress than the dynamic linker would have only some of them replaced. */
static bool addresses_agree(void)
{
    void *function = NULL;

    return !driver.get_proc_address ||
           (driver.get_proc_address("cuMemFree", &function, FIRST_VERSION, 0) ==
                STASIS_CU_SUCCESS &&
            function == (void *)(uintptr_t)driver.mem_free);
}

void driver_fill(void *library, void *(*find)(void *library, const char *name))
{
    bool all = true;

    for (size_t i = 0; i < sizeof functions / sizeof functions[0]; i++) {
        void *function = find(library, functions[i].name);

        memcpy((char *)&driver + functions[i].offset, &function, sizeof function);
        all = all && (function || functions[i].optional);
    }
    usable = all && addresses_agree();
}
