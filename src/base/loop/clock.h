/* SPDX-License-Identifier: Apache-2.0 */
/* The clock that a loop uses unless it is given another one: CLOCK_MONOTONIC and CLOCK_REALTIME. */
#pragma once

#include "base/loop/loop.h"

extern const struct loop_clock loop_real_clock;
