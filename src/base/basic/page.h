/* SPDX-License-Identifier: Apache-2.0 */
/* The size of a page of memory, in processes that are saved and in CRIU's images of them. */
#pragma once

enum { PAGE = 4096 };
