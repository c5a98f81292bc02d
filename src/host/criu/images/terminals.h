/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Corrects terminals for jobs of a shell. Such a process tree has the controlling terminal of a
 * session whose leader, the shell, is not in the tree. CRIU saves the session with the terminal. At
 * a restore it wants the leader to open the terminal, and fails without it.
 */
#pragma once

#include "base/basic/error.h"

/* Removes the session from terminals outside the tree if its leader is not in the tree, either. The
 * processes then get the terminal of the restore, but no controlling terminal. "criu-images",
 * "disk-full", "system". */
int criu_images_fix_terminals(int directory, struct error *error);
