/* SPDX-License-Identifier: Apache-2.0 */
/* What `checkpoint` and `preflight` offer. Users read these texts in the help, the completion and
 * the manual. */
#include "host/engine/built-in.h"
#include "programs/snapshotctl/definitions/container-options.h"

static const struct option_definition checkpoint_options[] = {
    {.name = "container",
     .letter = 'c',
     .value = "NAME",
     .type = VALUE_TEXT,
     .help = "Save a running container",
     .more =
         CONTAINER_MORE " The snapshot contains the processes, the files that the container has "
                        "changed, and its tmpfs mounts, but not its volumes.",
     .example = "snapshotctl checkpoint --container web --id web"},
    OPTION_RUNTIME("checkpoint --container web"),
    OPTION_RUNTIME_STATE("checkpoint --container web"),
    {.name = "exclude",
     .value = "PATTERN",
     .type = VALUE_TEXT,
     .repeats = true,
     .help = "Do not save the changed files of a container that match; may be repeated",
     .more = "A pattern with a slash matches whole paths (\"/var/cache/*\"), one without matches "
             "file names (\"*.pyc\"). After a restore, these files are as in the image. Files that "
             "the processes have open or mapped are saved in any case.",
     .example = "snapshotctl checkpoint --container web --exclude __pycache__"},
    {.name = "no-rootfs",
     .type = VALUE_FLAG,
     .help = "Do not save any changed files of a container",
     .more = "For containers without an overlay file system, or without important changes.",
     .example = "snapshotctl checkpoint --container web --no-rootfs"},
    {.name = "trust-container",
     .type = VALUE_FLAG,
     .help = "Save a container even if it could gain root rights on this machine",
     .more =
         "During a checkpoint, CRIU runs with root rights among the processes of the container. "
         "Processes with the capability SYS_PTRACE could take control of it. Use this option "
         "only for programs that you would also run as root on the machine itself.",
     .example = "snapshotctl checkpoint --container training --trust-container"},
    {.name = "pid",
     .letter = 'p',
     .value = "PID",
     .type = VALUE_PID,
     .completion = COMPLETE_PID,
     .help = "Save a process that `snapshotctl run` did not start, and its descendants",
     .more = "Not every such process can be saved: check with `snapshotctl preflight --pid PID`.",
     .example = "snapshotctl checkpoint --pid 4711 --id service"},
    {.name = "id",
     .value = "ID",
     .type = VALUE_NAME,
     .completion = COMPLETE_SNAPSHOT,
     .help = "Name of the snapshot",
     .more = "The default is the name of the workload. If a snapshot of this name exists, it gets "
             "a new version, and the older ones stay.",
     .example = "snapshotctl checkpoint llama --id llama-warm"},
    {.name = "leave-running",
     .type = VALUE_FLAG,
     .help = "Let the workload continue after the checkpoint",
     .more = "Without this option, the workload ends as soon as its snapshot is complete. If the "
             "checkpoint fails, the workload always continues.",
     .example = "snapshotctl checkpoint llama --leave-running"},
    {.name = "engine",
     .value = "ENGINE",
     .type = VALUE_CHOICE,
     .choices = built_in_choice_list,
     .completion = COMPLETE_CHOICES,
     .help = "Warm this inference engine up first, and test it after each restore",
     .more = "Waits until the engine is ready, warms it up, records its answer to a test request "
             "(the canary), and lets it free its cache. If it continues, also after a failure, it "
             "is woken again. A restore wakes it too, and ends it if it answers differently. auto "
             "finds the engine by its command line.",
     .example = "snapshotctl checkpoint llm --engine auto"},
    {.name = "profile",
     .value = "FILE",
     .type = VALUE_TEXT,
     .completion = COMPLETE_FILE,
     .help = "Read the hooks from this file, in YAML or JSON",
     .more = "For other servers, or to change fields of the profile that --engine selects. A hook "
             "is an HTTP request to the workload, a command in it, or a file.",
     .example = "snapshotctl checkpoint llm --profile hooks.yaml"},
    {.name = "no-canary",
     .type = VALUE_FLAG,
     .help = "Do not record the engine's answer to the test request",
     .more = "A restored engine is still woken, but its answers are not checked.",
     .example = "snapshotctl checkpoint llm --engine auto --no-canary"},
    {.name = "model",
     .value = "PATH",
     .type = VALUE_TEXT,
     .repeats = true,
     .completion = COMPLETE_FILE,
     .help = "Refer to the weights in this model file or folder, instead of storing them",
     .more = "For safetensors and GGUF files, at the path where the workload sees them; may be "
             "repeated. A restore needs the same files at the same paths. With --engine, the "
             "default is the model of the engine. none: store all weights. See "
             "docs/reference/models.md.",
     .example = "snapshotctl checkpoint llama --model /models/llama"},
    {.name = "gpu-buffer",
     .value = "BYTES",
     .type = VALUE_BYTES,
     .help = "Use this much free memory of each GPU to let the workload continue sooner",
     .more = "For --leave-running, if the workload was started with `run --gpu-memory direct` or "
             "auto. As much GPU memory as fits is copied within the GPU, and written to the "
             "snapshot while the workload runs again. No program can allocate the memory of the "
             "buffer until the checkpoint ends.",
     .example = "snapshotctl checkpoint llama --leave-running --gpu-buffer 16G"},
    {.name = "compress",
     .value = "HOW",
     .type = VALUE_CHOICE,
     .choices = "none|lz4|zstd|auto",
     .completion = COMPLETE_CHOICES,
     .help = "Compress the snapshot; the default is auto for an object store, else none",
     .more =
         "lz4 is faster. zstd saves more, and also shrinks the weights of models. For an object "
         "store, all files are compressed while they are sent, and auto chooses a method for "
         "each chunk. In a directory, large memory and large files are compressed while the "
         "workload is frozen; there auto measures the speed of the store, and compresses a "
         "piece only if that makes the checkpoint faster. A restore needs no option.",
     .example = "snapshotctl checkpoint llama --compress auto"},
    {.name = "no-share",
     .type = VALUE_FLAG,
     .help = "In an object store, upload all data, and share none with other snapshots",
     .more = "Use this option if data that snapshots share is damaged.",
     .example = "snapshotctl checkpoint llama --no-share"},
    {.name = "member",
     .value = "RANK/SIZE",
     .type = VALUE_TEXT,
     .help = "Save the workload together with the other members of a group",
     .more = "For workloads that work together, also on several machines with the same store. Run "
             "one checkpoint for each rank from 0, with the same --id, within the time of "
             "--timeout. The snapshots are called ID-RANK. If one member fails, all continue.",
     .example = "snapshotctl checkpoint --container worker --id llama --member 1/2"},
    {.name = "rehearse",
     .type = VALUE_FLAG,
     .help = "Test that the snapshot can be restored before the workload ends",
     .more =
         "Restores a copy in isolation, without running it, and removes it again. If that "
         "fails, the snapshot is deleted, the workload continues, and the error gives the "
         "reason. Without --leave-running, the workload is frozen during the test. The test needs "
         "as much memory as the workload has. GPU state is not tested. This also works for "
         "containers.",
     .example = "snapshotctl checkpoint llama --rehearse"},
    {.name = "tcp",
     .value = "WHAT",
     .type = VALUE_CHOICE,
     .initial = "keep",
     .choices = "keep|close|refuse",
     .completion = COMPLETE_CHOICES,
     .help = "What to do with established TCP connections",
     .more = "keep: save them. Connections within the workload are restored; others continue if "
             "the peer still waits at the restore. close: the restored workload sees them closed. "
             "refuse: fail if there are any. Listening sockets are always saved.",
     .example = "snapshotctl checkpoint llama --tcp close"},
    {.name = "timeout",
     .letter = 't',
     .value = "SECONDS",
     .type = VALUE_DURATION,
     .initial = "60",
     .help = "Cancel the checkpoint if it freezes the workload for longer",
     .more =
         "The limit grows by one second for each 32 MB saved, so that large workloads do not "
         "exceed it. Without --leave-running, an upload that makes progress is not cancelled. A "
         "separate limit of the same length applies to locking the GPUs, and to a copy of GPU "
         "memory that makes no progress.",
     .example = "snapshotctl checkpoint llama --timeout 90s"},
    {.name = "keep-logs",
     .type = VALUE_FLAG,
     .help = "Keep CRIU's logs even if the checkpoint succeeds",
     .more = "After a failure they are always kept, and the error names their location.",
     .example = "snapshotctl checkpoint llama --keep-logs"},
    {.name = "skip-in-flight",
     .help = "Leave out TCP connections that wait to be accepted",
     .more = "By default, they make the checkpoint fail. With this option, their clients have to "
             "connect to a restored server again.",
     .example = "snapshotctl checkpoint llama --skip-in-flight"},
    {.name = "ghost-limit",
     .value = "BYTES",
     .type = VALUE_BYTES,
     .initial = "1G",
     .help = "Largest deleted file that is saved if a process still has it open",
     .more = "The contents of such a file exist nowhere else, so they must be in the snapshot. The "
             "checkpoint fails if a file is larger. CRIU saves at most 4 GiB of each.",
     .example = "snapshotctl checkpoint llama --ghost-limit 4G"},
    END_OF_OPTIONS,
};

static const struct example checkpoint_examples[] = {
    {"snapshotctl checkpoint llama", "Save the workload 'llama' as snapshot 'llama' and end it."},
    {"snapshotctl checkpoint llama --leave-running", "The same, but let the workload continue."},
    {"snapshotctl checkpoint llm --engine auto",
     "Warm an LLM server up, and save it without its key-value cache."},
    {"snapshotctl checkpoint --pid 4711 --id service", "Save a process and its descendants."},
    {"snapshotctl checkpoint --container web", "Save a container."},
    END_OF_EXAMPLES,
};

static const struct exit_meaning checkpoint_exits[] = {
    {3, "Refused: the preflight check or the rehearsal found a problem. The workload continues."},
    {5, "This machine lacks CRIU, a right or a kernel feature."},
    END_OF_EXITS,
};

const struct command checkpoint_definition = {
    .name = "checkpoint",
    .summary = "Save a running workload as a snapshot",
    .description = "Saves the memory, open files and GPU state of a running workload. The workload "
                   "then ends, unless you give --leave-running.\n\n"
                   "The workload is frozen while it is saved. If anything fails, it continues as "
                   "before, and no partial snapshot remains.",
    .options = checkpoint_options,
    .operand = OPERAND_WORKLOAD_PID_OR_CONTAINER,
    .examples = checkpoint_examples,
    .exits = checkpoint_exits,
    .needs_root = true,
    .in_cluster = &checkpoint_in_cluster,
    .handler = command_checkpoint};

static const struct option_definition preflight_options[] = {
    {.name = "pid",
     .letter = 'p',
     .value = "PID",
     .type = VALUE_PID,
     .completion = COMPLETE_PID,
     .help = "Check a process that `snapshotctl run` did not start, and its descendants",
     .example = "snapshotctl preflight --pid 4711"},
    {.name = "container",
     .letter = 'c',
     .value = "NAME",
     .type = VALUE_TEXT,
     .help = "Check a running container",
     .more = CONTAINER_MORE,
     .example = "snapshotctl preflight --container web"},
    OPTION_RUNTIME("preflight --container web"),
    OPTION_RUNTIME_STATE("preflight --container web"),
    {.name = "no-rootfs", .type = VALUE_FLAG, .help = "Check for a checkpoint with --no-rootfs"},
    {.name = "trust-container",
     .type = VALUE_FLAG,
     .help = "Check for a checkpoint with --trust-container"},
    {.name = "tcp",
     .value = "WHAT",
     .type = VALUE_CHOICE,
     .initial = "keep",
     .choices = "keep|close|refuse",
     .completion = COMPLETE_CHOICES,
     .help = "Check for a checkpoint with this --tcp",
     .example = "snapshotctl preflight llama --tcp close"},
    {.name = "skip-in-flight",
     .help = "Check for a checkpoint with --skip-in-flight",
     .example = "snapshotctl preflight llama --skip-in-flight"},
    {.name = "ghost-limit",
     .value = "BYTES",
     .type = VALUE_BYTES,
     .initial = "1G",
     .help = "Check for a checkpoint with this --ghost-limit",
     .example = "snapshotctl preflight llama --ghost-limit 4G"},
    {.name = "compress",
     .value = "HOW",
     .type = VALUE_CHOICE,
     .choices = "none|lz4|zstd|auto",
     .completion = COMPLETE_CHOICES,
     .help = "Check for a checkpoint with this --compress",
     .example = "snapshotctl preflight llama --compress zstd"},
    {.name = "leave-running",
     .type = VALUE_FLAG,
     .help = "Check for a checkpoint with --leave-running",
     .example = "snapshotctl preflight llama --leave-running"},
    END_OF_OPTIONS,
};

static const struct example preflight_examples[] = {
    {"snapshotctl preflight llama", "Check a workload without touching it."},
    END_OF_EXAMPLES,
};

static const struct exit_meaning preflight_exits[] = {
    {3, "A checkpoint would be refused. The findings say why."},
    {5, "This machine lacks CRIU, a right or a kernel feature."},
    END_OF_EXITS,
};

const struct command preflight_definition = {
    .name = "preflight",
    .summary = "Check whether a running workload can be saved",
    .description = "Looks for everything that would make a checkpoint or a later restore fail. The "
                   "workload continues to run and notices nothing.",
    .options = preflight_options,
    .operand = OPERAND_WORKLOAD_PID_OR_CONTAINER,
    .examples = preflight_examples,
    .exits = preflight_exits,
    .handler = command_preflight};
