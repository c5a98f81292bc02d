/* SPDX-License-Identifier: Apache-2.0 */
/* What the commands for stored snapshots offer: list, inspect, verify, prefetch, copy, delete and
 * gc. Users read these texts in the help, the completion and the manual. */
#include <stdint.h>

#include "programs/snapshotctl/command.h"

static const struct exit_meaning damaged_exits[] = {
    {3, "The snapshot is untrusted, needs another key, or has a newer format."},
    {4, "The snapshot is damaged."},
    END_OF_EXITS,
};

static const struct example list_examples[] = {
    {"snapshotctl list", "Show all snapshots with their size and age."},
    {"snapshotctl list llama", "Show the versions of one snapshot."},
    {"snapshotctl list --json | jq -r '.snapshots[].id'", "Print the names for a script."},
    END_OF_EXAMPLES,
};

const struct command list_definition = {
    .name = "list",
    .summary = "List snapshots",
    .description =
        "Lists all snapshots in the store with their versions, or only the versions of ID.\n\n"
        "A snapshot is complete if all its files exist and have the right size; `verify` also "
        "checks their contents. It is locked if its encryption key is missing, untrusted if the "
        "keys refuse it, and unreadable if the store refuses to deliver a part of it. The command "
        "fails if ID does not exist.",
    .operand = {.name = "ID", .minimum = 0, .maximum = 1, .completion = COMPLETE_SNAPSHOT},
    .examples = list_examples,
    .in_cluster = &list_in_cluster,
    .handler = command_list};

static const struct option_definition inspect_options[] = {
    {.name = "html",
     .value = "FILE",
     .type = VALUE_TEXT,
     .completion = COMPLETE_FILE,
     .help = "Write a web page to this file; - means standard output",
     .more = "The page shows the command, the TCP ports, the names of environment variables (never "
             "their values), how to restore, the processes, the sizes, the duration of each phase, "
             "and all files. It works offline and contains no scripts.",
     .example = "snapshotctl inspect llama --html llama.html"},
    {.name = "reads",
     .help = "List the paths that the start has used, and what a restore expects of each",
     .more = "A line has what is expected, why, and the path. Use it to find out whether a change "
             "of a file would give a cold start. With --json, prints them as \"paths\".",
     .example = "snapshotctl inspect llama --reads"},
    END_OF_OPTIONS,
};

static const struct example inspect_examples[] = {
    {"snapshotctl inspect llama", "Describe the newest version."},
    {"snapshotctl inspect llama@2 --json", "Print the manifest of version 2."},
    {"snapshotctl inspect llama --html llama.html", "Write the description as a web page."},
    END_OF_EXAMPLES,
};

const struct command inspect_definition = {
    .name = "inspect",
    .summary = "Describe a snapshot",
    .description =
        "Shows where and when the snapshot was taken, its processes, GPUs and sizes, and how long "
        "each phase took.\n\n"
        "It also shows how many bytes are stored, shared with other snapshots, referred to in "
        "model files, and zero, and whether it is signed and encrypted. With --json, prints the "
        "complete manifest, the path of the snapshot, \"footprint\" and \"protection\".",
    .options = inspect_options,
    .operand = OPERAND_SNAPSHOT,
    .examples = inspect_examples,
    .exits = damaged_exits,
    .in_cluster = &inspect_in_cluster,
    .handler = command_inspect};

static const struct example verify_examples[] = {
    {"snapshotctl verify llama", "Check the newest version."},
    END_OF_EXAMPLES,
};

const struct command verify_definition = {
    .name = "verify",
    .summary = "Check a snapshot for damage",
    .description = "Reads all files of the snapshot and compares them with their checksums. Lists "
                   "each file that is damaged or missing, has the wrong size, or does not belong "
                   "there.",
    .operand = OPERAND_SNAPSHOT,
    .examples = verify_examples,
    .exits = damaged_exits,
    .in_cluster = &verify_in_cluster,
    .handler = command_verify};

static const struct option_definition prefetch_options[] = {
    {.name = "pin",
     .value = "SECONDS",
     .type = VALUE_DURATION,
     .help = "Lock the snapshot in memory for this time",
     .more = "Other files can't displace it, and programs can't use this memory. A process named "
             "snapshot-pin keeps the lock, and ends early if the snapshot is deleted. It also "
             "keeps the snapshot in the cache of an object store.",
     .example = "snapshotctl prefetch llama --pin 10m"},
    END_OF_OPTIONS,
};

static const struct example prefetch_examples[] = {
    {"snapshotctl prefetch llama", "Prepare a fast restore."},
    END_OF_EXAMPLES,
};

const struct command prefetch_definition = {
    .name = "prefetch",
    .summary = "Read a snapshot into memory to speed up its restore",
    .description =
        "Reads all files of a snapshot into the kernel's page cache, so that its next restore does "
        "not wait for the disk.\n\n"
        "They stay there until other programs need the memory. A snapshot in an object store is "
        "downloaded into the cache (--cache), where damaged parts are replaced.",
    .operand = OPERAND_SNAPSHOT,
    .options = prefetch_options,
    .examples = prefetch_examples,
    .handler = command_prefetch};

static const struct option_definition copy_options[] = {
    {.name = "all-versions",
     .type = VALUE_FLAG,
     .help = "Copy every version of each ID, not only the newest",
     .example = "snapshotctl copy /var/lib/stasis s3://snapshots/prod llama --all-versions"},
    {.name = "compress",
     .value = "HOW",
     .type = VALUE_CHOICE,
     .initial = "auto",
     .choices = "none|lz4|zstd|auto",
     .completion = COMPLETE_CHOICES,
     .help = "From a directory to an object store: how chunks are compressed",
     .example = "snapshotctl copy /var/lib/stasis s3://snapshots/prod --compress none"},
    {.name = "no-share",
     .type = VALUE_FLAG,
     .help = "From a directory to an object store: share no data with other snapshots",
     .more = "Use this option if data that snapshots share is damaged. After an interruption, such "
             "a copy sends the version again from its beginning.",
     .example = "snapshotctl copy /var/lib/stasis s3://snapshots/prod llama --no-share"},
    {.name = "self-contained",
     .type = VALUE_FLAG,
     .help = "Put the weights that a snapshot refers to into its copy",
     .more = "The copy is restored without the model files. For an object store, the whole copy is "
             "first written to $TMPDIR, or else to /var/tmp. See docs/reference/models.md.",
     .example = "snapshotctl copy /var/lib/stasis /mnt/backup llama --self-contained"},
    {.name = "model",
     .value = "PATH",
     .type = VALUE_TEXT,
     .repeats = true,
     .completion = COMPLETE_FILE,
     .help = "With --self-contained: a model file or its folder here; may be repeated",
     .more = "By default, the files are read at the paths that the workload had.",
     .example = "snapshotctl copy /var/lib/stasis /mnt/backup --self-contained --model /mnt/llama"},
    {.name = "unprotected",
     .type = VALUE_FLAG,
     .help = "Allow copies without the signature and encryption of their originals",
     .more = "Needed to copy such snapshots to a directory, where they are in plain text.",
     .example = "snapshotctl copy s3://snapshots/prod /mnt/nvme/stasis --keys keys --unprotected"},
    {.name = "accept-unsigned",
     .type = VALUE_FLAG,
     .help = "With --keys: sign and encrypt the copies of unsigned snapshots",
     .more = "Only for snapshots whose origin you know: machines with these keys will restore "
             "them. Each one passes through $TMPDIR, or else /var/tmp. See docs/guides/keys.md.",
     .example = "snapshotctl copy s3://snapshots/old s3://snapshots/prod --keys keys "
                "--accept-unsigned"},
    {.name = "rate",
     .value = "SIZE",
     .type = VALUE_BYTES,
     .help = "Copy at most this much in a second",
     .more = "For an object store, the default is $STASIS_STORE_RATE. Otherwise there is no limit.",
     .example = "snapshotctl copy s3://snapshots/prod /mnt/backup --rate 100M"},
    {.name = "dry-run",
     .type = VALUE_FLAG,
     .help = "Show what would be copied, and copy nothing",
     .example = "snapshotctl copy /var/lib/stasis s3://snapshots/prod --dry-run"},
    END_OF_OPTIONS,
};

static const struct example copy_examples[] = {
    {"snapshotctl copy /var/lib/stasis s3://snapshots/prod", "Upload all snapshots."},
    {"snapshotctl copy s3://snapshots/prod oci://registry.example/prod llama",
     "Copy the newest version of one snapshot to a registry."},
    {"snapshotctl copy oci://registry.example/prod /mnt/nvme/stasis llama@2",
     "Download one version."},
    END_OF_EXAMPLES,
};

const struct command copy_definition = {
    .name = "copy",
    .summary = "Copy snapshots to another store",
    .description =
        "Copies snapshots between two stores, which are directories or URLs. Without ID, all "
        "snapshots are copied.\n\n"
        "The copies have the same names and bytes, unless --self-contained adds weights. A member "
        "of a group is copied with all other members.\n\n"
        "A version that the destination already has is skipped. A version that is damaged, or "
        "whose name another snapshot has there, is not copied, and the command fails after it has "
        "copied the rest.\n\n"
        "After an interruption, run the command again: it continues with what is missing. Between "
        "two object stores it needs up to 4 GiB in $TMPDIR, or else in /var/tmp.",
    .options = copy_options,
    .operand = {.name = "SOURCE DESTINATION [ID[@VERSION]...]",
                .minimum = 2,
                .maximum = SIZE_MAX,
                .completion = COMPLETE_STORES},
    .examples = copy_examples,
    .exits = damaged_exits,
    .handler = command_copy};

static const struct option_definition delete_options[] = {
    {.name = "all-versions",
     .type = VALUE_FLAG,
     .help = "Delete every version of the snapshot",
     .more = "Required if ID has several versions and you do not name one.",
     .example = "snapshotctl delete llama --all-versions"},
    END_OF_OPTIONS,
};

static const struct example delete_examples[] = {
    {"snapshotctl delete llama@1", "Delete one version."},
    {"snapshotctl delete llama --all-versions", "Delete all versions."},
    END_OF_EXAMPLES,
};

const struct command delete_definition = {
    .name = "delete",
    .summary = "Delete a snapshot",
    .description =
        "Deletes one version of a snapshot, or all of them with --all-versions.\n\n"
        "In a directory, a snapshot that is being restored can't be deleted. In an object store it "
        "can, but its data stays for three hours, until `snapshotctl gc` frees it.",
    .options = delete_options,
    .operand = OPERAND_SNAPSHOT,
    .examples = delete_examples,
    .in_cluster = &delete_in_cluster,
    .handler = command_delete};

static const struct option_definition gc_options[] = {
    {.name = "keep",
     .value = "N",
     .type = VALUE_NUMBER,
     .help = "Delete all but the newest N versions of each snapshot",
     .example = "snapshotctl gc --keep 3"},
    {.name = "older-than",
     .value = "DURATION",
     .type = VALUE_DURATION,
     .help = "Delete versions that are older than this",
     .more = "Together with --keep, the newest N versions stay, whatever their age.",
     .example = "snapshotctl gc --keep 1 --older-than 14d"},
    {.name = "max-size",
     .value = "SIZE",
     .type = VALUE_BYTES,
     .help = "Delete the oldest versions until the store is no larger than this",
     .more = "Together with --keep or --older-than, deletes only versions that these options "
             "select.",
     .example = "snapshotctl gc --keep 1 --max-size 500GiB"},
    {.name = "except",
     .value = "ID",
     .type = VALUE_NAME,
     .completion = COMPLETE_SNAPSHOT,
     .repeats = true,
     .help = "Keep all versions of this snapshot; may be repeated",
     .example = "snapshotctl gc --older-than 30d --except llama"},
    {.name = "used-in",
     .value = "NAMESPACE",
     .type = VALUE_TEXT,
     .help = "Keep snapshots that objects in this Kubernetes namespace use",
     .more =
         "Such objects are pods, Deployments and others that create pods, DynamoCheckpoints and "
         "DynamoGraphDeployments. If they can't be read, nothing is deleted. AutoSnapshots count "
         "if the account may list them. This option works "
         "inside the cluster, where the charts use it for `retention`. Elsewhere, use "
         "--namespace.",
     .example = "snapshotctl gc --older-than 30d --used-in my-app"},
    {.name = "grace",
     .value = "DURATION",
     .type = VALUE_DURATION,
     .help = "In an object store, keep unused data this long (default: 3h)",
     .more = "Other machines may still restore a snapshot that was deleted, and an interrupted "
             "copy does not send again what has arrived. Use 0s only if no machine reads from the "
             "store.",
     .example = "snapshotctl gc --grace 30m"},
    {.name = "purge",
     .value = "ID[@VERSION]",
     .type = VALUE_TEXT,
     .help = "In an object store, free the deleted versions of this snapshot now",
     .more = "With a version, only those up to it. No machine may be restoring them. Other deleted "
             "snapshots stay for the time of --grace.",
     .example = "snapshotctl gc --purge llama@2"},
    {.name = "dry-run",
     .type = VALUE_FLAG,
     .help = "Show what would be deleted, and delete nothing",
     .example = "snapshotctl gc --keep 1 --dry-run"},
    END_OF_OPTIONS,
};

static const struct example gc_examples[] = {
    {"snapshotctl gc --dry-run", "Show what interrupted operations have left behind."},
    {"snapshotctl gc --keep 2 --older-than 30d",
     "Delete versions older than 30 days, but keep the newest two of each snapshot."},
    END_OF_EXAMPLES,
};

const struct command gc_definition = {
    .name = "gc",
    .summary = "Delete old snapshots and leftover files",
    .description =
        "Deletes files that interrupted checkpoints and deletions have left behind. With --keep, "
        "--older-than or --max-size, also deletes old versions of snapshots.\n\n"
        "Damaged snapshots stay until you delete them by name. So do snapshots of workloads that "
        "`snapshotctl ps` lists as saved, because they are the only copies. --keep never deletes a "
        "version that can be restored in favour of one that is locked, untrusted or unreadable.",
    .options = gc_options,
    .examples = gc_examples,
    .in_cluster = &gc_in_cluster,
    .handler = command_gc};
