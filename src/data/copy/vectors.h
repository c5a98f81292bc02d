/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which vector instructions the kernels of this folder may use. Even with AVX-512 they keep to
 * registers of 256 bits. Wider ones lower the clock of a Skylake by a quarter, also for the code
 * that runs afterwards, and that takes away all that they gain.
 */
#pragma once

/* Each includes those before it. */
enum vectors {
    VECTORS_PORTABLE,
    VECTORS_AVX2,
    VECTORS_AVX512, /* with BW and VL, as all servers since Skylake and Zen 4 have it */
};

/* Returns the widest that both the build and this processor have. */
enum vectors vectors_widest(void);
