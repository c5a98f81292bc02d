/* SPDX-License-Identifier: Apache-2.0 */
/* Records what the start of a source with the label uses on its volumes (host/reads/recorder.h). */
#pragma once

#include "base/basic/leaf.h"
#include "programs/agent/operations/operation.h"

struct source_recorder {
    struct operation *operation;
    struct leaf leaf;
    struct read_source source;
};

/* Until source_recorder_done(), the checkpoints of the operation expect a record. */
void source_recorder_init(struct source_recorder *recorder, struct operation *operation);

/* Call it before the command starts. After a failure, the checkpoint is refused. */
void source_recorder_start(struct source_recorder *recorder);

void source_recorder_done(struct source_recorder *recorder);
