/* SPDX-License-Identifier: Apache-2.0 */
/* State that a copy may lack, and that only CRIU's process can notice while it saves. It creates a
 * file among the images for each kind, which the capture reports and removes. */
#pragma once

/* A process could not be tested for a Landlock domain (confinement.h). */
#define LOSS_LANDLOCK "lost-landlock"

/* A message in a unix socket comes from a named socket other than the peer (unix-queues.h). */
#define LOSS_SENDER "lost-sender"

/* Called when CRIU starts, with the directory of its images. */
void losses_begin(int images);

/* Creates the file with one of the names above. Returns 0 or a negative errno. */
int losses_add(const char *name);
