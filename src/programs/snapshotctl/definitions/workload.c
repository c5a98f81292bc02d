/* SPDX-License-Identifier: Apache-2.0 */
/* What the commands for running workloads offer: run, ps, logs, stop, suspend and resume. Users
 * read these texts in the help, the completion and the manual. */
#include "host/engine/built-in.h"
#include "programs/snapshotctl/command.h"

static const struct option_definition run_options[] = {
    {.name = "auto",
     .type = VALUE_FLAG,
     .help = "Restore a snapshot of this command, or else start it and save one",
     .more = "The first start is saved when the program is ready, and later starts are restored. "
             "Clients can connect only after that. One line on standard error says what happened, "
             "and why. If Stasis fails or is not root, the program starts as usual. It writes to "
             "the standard output and error of this command, and is killed with it. With --detach, "
             "this command returns when the program serves. Programs other than the known "
             "inference engines need --ready. See docs/reference/flag.md.",
     .example = "snapshotctl run --auto -- vllm serve Qwen/Qwen3-0.6B"},
    {.name = "ready",
     .value = "URL",
     .type = VALUE_TEXT,
     .help = "With --auto: the program is ready when this URL answers",
     .more = "The URL names the port of the program's clients, and a route that succeeds or "
             "redirects once the program has loaded. Without a route, any status below 500 counts. "
             "The host is localhost, wherever the program listens. The hooks of a known engine or "
             "of --profile still apply, at this port.",
     .example = "snapshotctl run --auto --ready http://localhost:8000/health -- python3 serve.py"},
    {.name = "name",
     .letter = 'n',
     .value = "NAME",
     .type = VALUE_NAME,
     .help = "Name of the workload for other commands",
     .more = "The default is the name of the program, with a number if that name is in use.",
     .example = "snapshotctl run --name llama -- python3 serve.py"},
    {.name = "detach",
     .letter = 'd',
     .type = VALUE_FLAG,
     .help = "Start the workload in the background and print its name",
     .more = "Without this option, snapshotctl waits for the workload, passes signals to it, and "
             "exits with its exit status. If snapshotctl itself is killed with SIGKILL, the "
             "workload continues, except with --auto.",
     .example = "snapshotctl run --detach --name llama -- python3 serve.py"},
    {.name = "stdio",
     .value = "WHERE",
     .type = VALUE_CHOICE,
     .initial = "log",
     .choices = "log|pty|inherit",
     .completion = COMPLETE_CHOICES,
     .help = "What the standard input and output of the workload are connected to",
     .more = "log: no input, and output to a log file that `snapshotctl logs` shows; a restored "
             "workload continues the same log. pty: a new terminal, connected to that of this "
             "command; with --detach, its output goes to the log. inherit: the terminal or files "
             "of this command; a restore then needs the same files.",
     .example = "snapshotctl run --stdio pty -- bash"},
    {.name = "host-pids",
     .type = VALUE_FLAG,
     .help = "Use the process ids of the machine instead of a separate pid namespace",
     .more = "In its own pid namespace (the default), a workload can always be restored with its "
             "old process ids. With this option, these ids must be free on the machine.",
     .example = "snapshotctl run --host-pids -- ./service"},
    {.name = "shared-shm",
     .type = VALUE_FLAG,
     .help = "Share /dev/shm with the machine instead of using a private one",
     .more = "Use this option if the workload exchanges files in /dev/shm with other programs. "
             "Only a private /dev/shm is part of the snapshot.",
     .example = "snapshotctl run --shared-shm -- ./producer"},
    {.name = "allow-io-uring",
     .type = VALUE_FLAG,
     .help = "Allow the workload to use io_uring",
     .more = "CRIU can't save a process that uses io_uring. By default, the workload finds "
             "io_uring unavailable, and libraries use epoll instead.",
     .example = "snapshotctl run --allow-io-uring -- ./database"},
    {.name = "engine",
     .value = "ENGINE",
     .type = VALUE_CHOICE,
     .initial = "auto",
     .choices = built_in_choice_list,
     .completion = COMPLETE_CHOICES,
     .help = "Set the variables that this inference engine needs for a checkpoint",
     .more = "auto finds the engine by the command line. A note names the variables. Those that "
             "are set already stay as they are. none sets no variable.",
     .example = "snapshotctl run --engine none -- vllm serve Qwen/Qwen3-0.6B"},
    {.name = "profile",
     .value = "FILE",
     .type = VALUE_TEXT,
     .completion = COMPLETE_FILE,
     .help = "Take these variables from a profile of your own, in YAML or JSON",
     .more = "With --auto, the profile also says how to warm the program up, and how to test a "
             "restored one. Otherwise pass the same file to `snapshotctl checkpoint`.",
     .example = "snapshotctl run --profile hooks.yaml -- python3 serve.py"},
    {.name = "gpu-memory",
     .value = "METHOD",
     .type = VALUE_CHOICE,
     .initial = "auto",
     .choices = "auto|direct|driver",
     .completion = COMPLETE_CHOICES,
     .help = "How GPU memory is copied into snapshots",
     .more = "direct: by Stasis, at the full speed of the bus, with a small library that is loaded "
             "into the workload (LD_PRELOAD). driver: by the NVIDIA driver, which is slower. auto: "
             "direct if the machine has an NVIDIA GPU, except with --host-pids.",
     .example = "snapshotctl run --gpu-memory driver -- ./simulation"},
    {.name = "host-ipc",
     .type = VALUE_FLAG,
     .help = "Share System V IPC and POSIX message queues with the machine",
     .more = "By default, the workload has its own IPC namespace, which is part of the snapshot.",
     .example = "snapshotctl run --host-ipc -- ./legacy"},
    {.name = "user",
     .letter = 'u',
     .value = "NAME",
     .type = VALUE_TEXT,
     .help = "Run the program as this user, not as root",
     .more = "The program gets the user's ids, groups, HOME, USER, LOGNAME and SHELL. PATH and the "
             "working directory stay those of this command. sudo replaces PATH, so pass your own "
             "to use an activated virtual environment.",
     .example = "snapshotctl run --user alice --env PATH=$PATH -- vllm serve MODEL"},
    {.name = "env",
     .letter = 'e',
     .value = "KEY=VALUE",
     .type = VALUE_ASSIGNMENT,
     .repeats = true,
     .help = "Set an environment variable of the workload; may be repeated",
     .example = "snapshotctl run --env CUDA_VISIBLE_DEVICES=0 --env HF_HUB_OFFLINE=1 -- python3 "
                "serve.py"},
    {.name = "cwd",
     .letter = 'C',
     .value = "DIR",
     .type = VALUE_TEXT,
     .completion = COMPLETE_DIRECTORY,
     .help = "Working directory of the workload",
     .example = "snapshotctl run --cwd /srv/model -- ./serve"},
    END_OF_OPTIONS,
};

static const struct example run_examples[] = {
    {"snapshotctl run --auto -- vllm serve Qwen/Qwen3-0.6B",
     "Start an LLM server. The first start is saved, and later ones are restored."},
    {"snapshotctl run --auto --ready http://localhost:7860 -- python3 app.py",
     "The same for any other server, which is saved when this URL answers."},
    {"snapshotctl run --name llama --detach -- python3 serve.py --port 8000",
     "Start a server in the background, to save it later with `snapshotctl checkpoint llama`."},
    {"snapshotctl run -- ./train", "Run a program, wait for it, and exit with its exit status."},
    END_OF_EXAMPLES,
};

static const struct exit_meaning run_exits[] = {
    {125, "Without --detach: snapshotctl itself failed."},
    {126, "Without --detach: the program can't be executed."},
    {127, "Without --detach: the program was not found."},
    {-1, "Without --detach: the exit status of the workload, or 128+N if signal N ended it."},
    {5, "With --detach: this machine lacks a right or a kernel feature."},
    END_OF_EXITS,
};

const struct command run_definition = {
    .name = "run",
    .summary = "Start a program as a workload that can be saved",
    .description =
        "Starts a program so that it can be saved. With --auto, it is saved as soon as it is "
        "ready, and the same command restores it from then on.\n\n"
        "Everything after the name of the program is passed to it. The program and its descendants "
        "are a workload, which has its own process ids and /dev/shm, can't use io_uring, and ends "
        "with its last process. docs/reference/state.md lists what a restore keeps.\n\n"
        "Signals are passed to the program, and those of a terminal to its process group. If it "
        "ignores them, a second SIGTERM after at least a second kills the workload, and so does a "
        "third Ctrl-C within two seconds.",
    .options = run_options,
    .operand = {.name = "COMMAND",
                .minimum = 1,
                .maximum = (size_t)-1,
                .completion = COMPLETE_PROGRAM,
                .ends_options = true},
    .examples = run_examples,
    .exits = run_exits,
    .passes_status = true,
    .needs_root = true,
    .handler = command_run};

static const struct example ps_examples[] = {
    {"snapshotctl ps", "Show what runs, and what has ended."},
    END_OF_EXAMPLES,
};

const struct command ps_definition = {
    .name = "ps",
    .summary = "List workloads",
    .description =
        "Lists the workloads that `run` and `restore` have started with the same --root.\n\n"
        "A workload that has ended stays in the list, with its exit status and its log, until "
        "another one uses the name, or 100 newer ones have ended.",
    .examples = ps_examples,
    .handler = command_ps};

static const struct option_definition logs_options[] = {
    {.name = "follow",
     .letter = 'f',
     .type = VALUE_FLAG,
     .help = "Continue to print new output until the workload ends",
     .example = "snapshotctl logs llama --follow"},
    {.name = "previous",
     .type = VALUE_FLAG,
     .help = "Print the output of the earlier workload that had this name",
     .more = "`snapshotctl run` begins a new log and keeps the one before it. A restore continues "
             "the log.",
     .example = "snapshotctl logs llama --previous"},
    END_OF_OPTIONS,
};

static const struct example logs_examples[] = {
    {"snapshotctl logs llama --follow", "Watch the output of a workload."},
    END_OF_EXAMPLES,
};

const struct command logs_definition = {
    .name = "logs",
    .summary = "Print the output of a workload",
    .description =
        "Prints the standard output and standard error of a workload that was started "
        "with --stdio log (the default), including the output before and after restores.",
    .options = logs_options,
    .operand = OPERAND_WORKLOAD,
    .examples = logs_examples,
    .handler = command_logs};

static const struct option_definition stop_options[] = {
    {.name = "timeout",
     .letter = 't',
     .value = "SECONDS",
     .type = VALUE_DURATION,
     .initial = "10",
     .help = "Time between SIGTERM and SIGKILL",
     .example = "snapshotctl stop llama --timeout 30"},
    {.name = "remove",
     .type = VALUE_FLAG,
     .help = "Also remove the workload from the list of `snapshotctl ps`, with its log",
     .more = "The workload may have ended already. Its snapshots stay, but `snapshotctl gc` no "
             "longer protects them.",
     .example = "snapshotctl stop llama --remove"},
    END_OF_OPTIONS,
};

static const struct example stop_examples[] = {
    {"snapshotctl stop llama", "Ask the workload to end, and kill it after 10 seconds."},
    END_OF_EXAMPLES,
};

const struct command stop_definition = {
    .name = "stop",
    .summary = "End a workload",
    .description = "Sends SIGTERM to the first process of the workload, waits, and then kills all "
                   "its processes with SIGKILL.\n\n"
                   "Its snapshots stay, but lack what it did after the checkpoint. To end a "
                   "workload and keep its latest state, use `snapshotctl checkpoint` instead.",
    .options = stop_options,
    .operand = OPERAND_WORKLOAD,
    .examples = stop_examples,
    .needs_root = true,
    .handler = command_stop};

#define OPTION_PID(command)                                                                      \
    {                                                                                            \
        .name = "pid", .letter = 'p', .value = "PID", .type = VALUE_PID,                         \
        .completion = COMPLETE_PID,                                                              \
        .help = "Use a process that `snapshotctl run` did not start, and its descendants",       \
        .more = "`snapshotctl run` loads a library that copies GPU memory quickly. Without it, " \
                "the driver copies the memory, which takes longer.",                             \
        .example = "snapshotctl " command " --pid 4711"                                          \
    }

static const struct option_definition suspend_options[] = {
    OPTION_PID("suspend"),
    {.name = "to",
     .value = "DIR",
     .type = VALUE_TEXT,
     .initial = "/dev/shm",
     .completion = COMPLETE_DIRECTORY,
     .help = "Directory for the GPU memory",
     .more = "The default is host memory. A directory on a disk saves host memory, but is slower.",
     .example = "snapshotctl suspend llama --to /mnt/nvme"},
    {.name = "timeout",
     .letter = 't',
     .value = "SECONDS",
     .type = VALUE_DURATION,
     .initial = "60",
     .help = "How long to wait for running GPU work; then the workload continues",
     .more = "The workload also continues if the copy of its memory makes no progress for this "
             "long, but at least for ten seconds.",
     .example = "snapshotctl suspend llama --timeout 10s"},
    END_OF_OPTIONS,
};

static const struct example suspend_examples[] = {
    {"snapshotctl suspend llama", "Free the GPU and keep the server."},
    END_OF_EXAMPLES,
};

static const struct exit_meaning suspend_exits[] = {
    {3, "Refused: there is not enough space for the GPU memory, or the workload is already "
        "suspended or can't be."},
    {5, "This machine lacks a right or a driver function."},
    END_OF_EXITS,
};

const struct command suspend_definition = {
    .name = "suspend",
    .summary = "Free the GPU of a running workload temporarily",
    .description = "Moves the GPU memory of the workload to host memory, so that other programs "
                   "can use the GPU until you run `snapshotctl resume`.\n\n"
                   "The processes keep running, with their files and connections; only threads "
                   "that call CUDA wait. If anything fails, the workload continues as before. "
                   "Unlike a snapshot, a suspended workload does not survive a reboot.",
    .options = suspend_options,
    .operand = OPERAND_WORKLOAD_OR_PID,
    .examples = suspend_examples,
    .exits = suspend_exits,
    .needs_root = true,
    .handler = command_suspend};

static const struct option_definition resume_options[] = {
    OPTION_PID("resume"),
    {.name = "device-map",
     .value = "OLD=NEW,...",
     .type = VALUE_TEXT,
     .help = "Which GPU replaces which, by UUID",
     .more = "Name every GPU that the workload sees. By default, the same GPUs are used. Others "
             "of the same model replace those that are missing.",
     .example = "snapshotctl resume llama --device-map GPU-...=GPU-...,GPU-...=GPU-..."},
    {.name = "timeout",
     .letter = 't',
     .value = "SECONDS",
     .type = VALUE_DURATION,
     .initial = "60",
     .help = "Give up if the copy makes no progress for this long",
     .more = "The workload then stays suspended. Values below ten seconds count as ten.",
     .example = "snapshotctl resume llama --timeout 5m"},
    END_OF_OPTIONS,
};

static const struct example resume_examples[] = {
    {"snapshotctl resume llama", "Continue a suspended workload."},
    END_OF_EXAMPLES,
};

static const struct exit_meaning resume_exits[] = {
    {3, "Refused: the GPU is missing or has too little free memory. The workload stays suspended."},
    {5, "This machine lacks a right or a driver function."},
    END_OF_EXITS,
};

const struct command resume_definition = {
    .name = "resume",
    .summary = "Return the GPU to a suspended workload",
    .description = "Copies the GPU memory back to the same addresses, and the workload continues. "
                   "If anything fails, the workload stays suspended and can be resumed later.",
    .options = resume_options,
    .operand = OPERAND_WORKLOAD_OR_PID,
    .examples = resume_examples,
    .exits = resume_exits,
    .needs_root = true,
    .handler = command_resume};
