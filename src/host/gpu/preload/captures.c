/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/captures.h"

#include "host/gpu/preload/driver.h"

static unsigned captures; /* number of streams that are being captured */

bool captures_are_running(void)
{
    return __atomic_load_n(&captures, __ATOMIC_ACQUIRE) > 0;
}

bool captures_include(stasis_cu_stream_is_capturing *ask, stasis_cu_stream stream)
{
    int status = 0;

    return ask && ask(stream, &status) == STASIS_CU_SUCCESS && status != 0;
}

static stasis_cu_result count_begin(stasis_cu_result result)
{
    if (result == STASIS_CU_SUCCESS)
        (void)__atomic_fetch_add(&captures, 1, __ATOMIC_ACQ_REL);
    return result;
}

static stasis_cu_result count_end(stasis_cu_result result)
{
    if (result == STASIS_CU_SUCCESS && captures_are_running())
        (void)__atomic_fetch_sub(&captures, 1, __ATOMIC_ACQ_REL);
    return result;
}

/* Some errors mean that a broken capture has ended, and others that it goes on, for example because
 * another thread has begun it. So the driver is asked. */
static stasis_cu_result end_capture(stasis_cu_stream_end_capture *end,
                                    stasis_cu_stream_is_capturing *ask, stasis_cu_stream stream,
                                    void **graph)
{
    bool before = captures_include(ask, stream);
    stasis_cu_result result = end(stream, graph);

    if (before && !captures_include(ask, stream))
        (void)count_end(STASIS_CU_SUCCESS);
    return result;
}

stasis_cu_result captures_begin_capture(stasis_cu_stream stream, int mode)
{
    return count_begin(driver.stream_begin_capture(stream, mode));
}

stasis_cu_result captures_begin_capture_ptsz(stasis_cu_stream stream, int mode)
{
    return count_begin(driver.stream_begin_capture_ptsz(stream, mode));
}

stasis_cu_result captures_begin_capture_to_graph(stasis_cu_stream stream, void *graph,
                                                 const void *dependencies,
                                                 const void *dependency_data,
                                                 size_t dependency_count, int mode)
{
    return count_begin(driver.stream_begin_capture_to_graph(
        stream, graph, dependencies, dependency_data, dependency_count, mode));
}

stasis_cu_result captures_begin_capture_to_graph_ptsz(stasis_cu_stream stream, void *graph,
                                                      const void *dependencies,
                                                      const void *dependency_data,
                                                      size_t dependency_count, int mode)
{
    return count_begin(driver.stream_begin_capture_to_graph_ptsz(
        stream, graph, dependencies, dependency_data, dependency_count, mode));
}

stasis_cu_result captures_end_capture(stasis_cu_stream stream, void **graph)
{
    return end_capture(driver.stream_end_capture, driver.stream_is_capturing, stream, graph);
}

stasis_cu_result captures_end_capture_ptsz(stasis_cu_stream stream, void **graph)
{
    return end_capture(driver.stream_end_capture_ptsz, driver.stream_is_capturing_ptsz, stream,
                       graph);
}

stasis_cu_result captures_begin_capture_v1(stasis_cu_stream stream)
{
    return count_begin(driver.stream_begin_capture_v1(stream));
}

stasis_cu_result captures_begin_recapture(stasis_cu_stream stream, int mode, void *graph,
                                          void *callback, void *data)
{
    return count_begin(driver.stream_begin_recapture(stream, mode, graph, callback, data));
}

stasis_cu_result captures_begin_capture_to_cig(stasis_cu_stream stream, void *parameters)
{
    return count_begin(driver.stream_begin_capture_to_cig(stream, parameters));
}

stasis_cu_result captures_end_capture_to_cig(stasis_cu_stream stream)
{
    return count_end(driver.stream_end_capture_to_cig(stream));
}

stasis_cu_result captures_begin_capture_v1_ptsz(stasis_cu_stream stream)
{
    return count_begin(driver.stream_begin_capture_v1_ptsz(stream));
}

stasis_cu_result captures_begin_recapture_ptsz(stasis_cu_stream stream, int mode, void *graph,
                                               void *callback, void *data)
{
    return count_begin(driver.stream_begin_recapture_ptsz(stream, mode, graph, callback, data));
}

stasis_cu_result captures_begin_capture_to_cig_ptsz(stasis_cu_stream stream, void *parameters)
{
    return count_begin(driver.stream_begin_capture_to_cig_ptsz(stream, parameters));
}

stasis_cu_result captures_end_capture_to_cig_ptsz(stasis_cu_stream stream)
{
    return count_end(driver.stream_end_capture_to_cig_ptsz(stream));
}
