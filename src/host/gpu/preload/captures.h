/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the streams that are being captured. Waiting for the GPU would break a capture, so memory
 * that is freed meanwhile is unmapped later. */
#pragma once

#include <stdbool.h>

#include "host/gpu/driver/memory-abi.h"

bool captures_are_running(void);

/* Whether a stream is being captured. `ask`: the driver's function; may be NULL. */
bool captures_include(stasis_cu_stream_is_capturing *ask, stasis_cu_stream stream);

/* Each replaces the driver's function for streams of the same name. */
stasis_cu_stream_capture_step captures_begin_capture_v1, captures_begin_capture_v1_ptsz;
stasis_cu_stream_begin_capture captures_begin_capture, captures_begin_capture_ptsz;
stasis_cu_stream_begin_capture_to_graph captures_begin_capture_to_graph,
    captures_begin_capture_to_graph_ptsz;
stasis_cu_stream_begin_recapture captures_begin_recapture, captures_begin_recapture_ptsz;
stasis_cu_stream_end_capture captures_end_capture, captures_end_capture_ptsz;
stasis_cu_stream_begin_capture_to_cig captures_begin_capture_to_cig,
    captures_begin_capture_to_cig_ptsz;
stasis_cu_stream_capture_step captures_end_capture_to_cig, captures_end_capture_to_cig_ptsz;
