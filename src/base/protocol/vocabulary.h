/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names in the protocols between workloads, operators and agents: labels, annotations, environment
 * variables and files, as published for ChReK and Dynamo Snapshot (docs/reference/protocol.md).
 * Static programs use only the macros.
 */
#pragma once

#include <stdbool.h>

/* Labels of pods to checkpoint, for ChReK alone, ChReK with Dynamo, and Dynamo Snapshot. */
#define LABEL_SOURCE_STANDALONE "nvidia.com/checkpoint-source"
#define LABEL_SOURCE_CHREK "nvidia.com/chrek-is-checkpoint-source"
#define LABEL_SOURCE_SNAPSHOT "nvidia.com/snapshot-is-checkpoint-source"

/* A label that the operator adds together with LABEL_SOURCE_SNAPSHOT to a pod that runs already,
 * for a PodSnapshot. Such a pod has its own work, so it is not killed if it can't be saved. */
#define LABEL_ELIGIBLE "nvidia.com/snapshot-capture-eligible"
/* An annotation of such a pod: its uid. Where it differs, the metadata was copied to another pod.
 */
#define ANNOTATION_SOURCE_UID "nvidia.com/snapshot-source-uid"

/* Labels of pods into which a snapshot is restored. */
#define LABEL_TARGET_CHREK "nvidia.com/chrek-is-restore-target"
#define LABEL_TARGET_SNAPSHOT "nvidia.com/snapshot-is-restore-target"

/* Labels that select the snapshot. */
#define LABEL_HASH_STANDALONE "nvidia.com/checkpoint-hash"
#define LABEL_HASH_CHREK "nvidia.com/chrek-checkpoint-hash"
#define LABEL_HASH_SNAPSHOT "nvidia.com/snapshot-checkpoint-hash"
#define LABEL_ID_SNAPSHOT "nvidia.com/snapshot-checkpoint-id"

/* An annotation that selects the snapshot. The admission policy of the charts adds everything else
 * that the pod needs. */
#define ANNOTATION_RESTORE_FROM "nvidia.com/restore-from"

/* An annotation with the containers into which a PodSnapshot is restored: "SOURCE=TARGET,...". */
#define ANNOTATION_CONTAINER_MAP "nvidia.com/restore-container-map"
/* An annotation: "true" allows a restore into another image or template than the snapshot's. */
#define ANNOTATION_SKIP_COMPATIBILITY "nvidia.com/snapshot-skip-compat-check"
/* Annotations of a target (docs/reference/label.md): "refuse" or "warn" if its template differs
 * from that of the source, and patterns of the variables and paths that are not compared. */
#define ANNOTATION_TEMPLATE_CHECK "nvidia.com/snapshot-template-check"
#define ANNOTATION_MAY_DIFFER "nvidia.com/snapshot-may-differ"

/* The one label: with "true", snapshots of the pod's template are made, used and removed without a
 * command (docs/reference/label.md). Agent and operator talk in two annotations
 * (kube/auto/messages.h).
 */
#define LABEL_AUTO "nvidia.com/snapshot-auto"
#define ANNOTATION_AUTO_REPORT "nvidia.com/snapshot-auto-report"
#define ANNOTATION_AUTO_ANSWER "nvidia.com/snapshot-auto-answer"
/* From the operator, while the agent of the node is on its way: how many seconds to wait. */
#define ANNOTATION_AGENT_WAIT "nvidia.com/snapshot-auto-agent-wait"

/* Annotations of a source: the name of a profile, and a profile of the user's in YAML or JSON. */
#define ANNOTATION_ENGINE "nvidia.com/snapshot-engine"
#define ANNOTATION_PROFILE "nvidia.com/snapshot-profile"
/* An annotation of a source: its model files, to which the snapshot refers (kube/pods/models.h). */
#define ANNOTATION_MODEL "nvidia.com/snapshot-model"
/* "true": a pod with LABEL_AUTO is saved although it has connections to other services. */
#define ANNOTATION_RECONNECTS "nvidia.com/snapshot-reconnects"
/* "hooks": the checkpoint begins when the container runs, and its hook `ready` decides. */
#define ANNOTATION_READY_BY "nvidia.com/snapshot-ready-by"

/* A label of the pods of a DynamoGraphDeployment: its name. */
#define LABEL_GRAPH "nvidia.com/dynamo-graph-deployment-name"

/* An annotation of the agent's pods: the image from which pods get restore-entrypoint. */
#define ANNOTATION_ENTRYPOINT_IMAGE "nvidia.com/snapshot-entrypoint-image"

#define ANNOTATION_VERSION "nvidia.com/snapshot-artifact-version"
#define ANNOTATION_TARGETS "nvidia.com/snapshot-target-containers"
/* "true" or "false": whether the restore is rehearsed before the pod learns that it was saved. */
#define ANNOTATION_REHEARSE "nvidia.com/snapshot-rehearse"
/* Pods that are saved and restored together (docs/reference/groups.md). */
#define ANNOTATION_GROUP_SIZE "nvidia.com/snapshot-group-size"
#define ANNOTATION_GROUP_RANK "nvidia.com/snapshot-group-rank"
#define ANNOTATION_GROUP_REPLICA "nvidia.com/snapshot-group-replica"
#define ANNOTATION_STORAGE_PATH "nvidia.com/snapshot-storage-base-path"
#define ANNOTATION_STORAGE_TYPE "nvidia.com/snapshot-storage-type"

/* An annotation of any pod. The agent of its node reads a snapshot into memory before it is needed:
 * the one with this id, or with "true" the one that the pod restores. That is the default; "false"
 * turns it off. */
#define ANNOTATION_PREFETCH "nvidia.com/snapshot-prefetch"

/* Annotations that the agent sets on a Job and on pods. If several containers are restored,
 * ".CONTAINER" is appended to the names of the last two. */
#define ANNOTATION_CHECKPOINT_STATUS "nvidia.com/snapshot-checkpoint-status"
#define ANNOTATION_RESTORE_STATUS "nvidia.com/snapshot-restore-status"
#define ANNOTATION_RESTORE_CONTAINER "nvidia.com/snapshot-restore-container-id"

#define CONDITION_RESTORED "nvidia.com/Restored"
#define CONDITION_CHECKPOINTED "nvidia.com/Checkpointed"

/* Environment variables of a workload. ..._OLD are the names in earlier versions of the
 * protocols. */
#define VARIABLE_HASH "DYN_CHECKPOINT_HASH"
#define VARIABLE_HASH_OLD "DYNAMO_CHECKPOINT_HASH"
#define VARIABLE_LOCATION "DYN_CHECKPOINT_LOCATION"
#define VARIABLE_PATH "DYN_CHECKPOINT_PATH"
#define VARIABLE_PATH_OLD "DYNAMO_CHECKPOINT_PATH"
#define VARIABLE_STORAGE "DYN_CHECKPOINT_STORAGE_TYPE"
#define VARIABLE_SIGNAL_FILE "DYN_CHECKPOINT_SIGNAL_FILE"
#define VARIABLE_READY_FILE "DYN_READY_FOR_CHECKPOINT_FILE"
#define VARIABLE_MARKER "DYN_RESTORE_MARKER_FILE"
#define VARIABLE_CONTROL "SNAPSHOT_CONTROL_DIR"
#define VARIABLE_CONTROL_OLD "DYN_SNAPSHOT_CONTROL_DIR"
#define VARIABLE_STANDBY "SNAPSHOT_RESTORE_STANDBY"
#define VARIABLE_STANDBY_OLD "DYN_SNAPSHOT_RESTORE_STANDBY"

/* Makes smart-entrypoint wait for a restore, regardless of the snapshots in its store. */
#define VARIABLE_WAIT "WAIT_FOR_CHECKPOINT"

/* Seconds after which restore-entrypoint starts its command if no agent works for it. */
#define VARIABLE_AGENT_TIMEOUT "RESTORE_AGENT_TIMEOUT"
/* "true" in a pod to be saved: restore-entrypoint only adds the library for GPU memory. */
#define VARIABLE_SOURCE "RESTORE_SOURCE"
/* The variable by which the dynamic loader of glibc finds ENTRYPOINT_HOOK. */
#define VARIABLE_HOOK "LD_AUDIT"

/* How the device memory of the command is saved: "auto", "direct" (by a library that our entrypoint
 * preloads) or "driver". */
#define VARIABLE_GPU_MEMORY "STASIS_GPU_MEMORY"

/* The chart's profile against io_uring, below the kubelet's folder for seccomp. */
#define SECCOMP_PROFILE "profiles/block-iouring.json"

/* A setting of NCCL that only the pod of a checkpoint Job gets. */
#define VARIABLE_NVLS "NCCL_NVLS_ENABLE"

/* Default paths in a container. */
#define STORAGE_DIRECTORY "/checkpoints"
#define CONTROL_DIRECTORY "/snapshot-control"
#define MARKER_FILE "/tmp/dynamo-restored"
#define TRIGGER_FILE "/tmp/restore-trigger"

/* What an init container brings into a pod whose image has nothing of Stasis. */
#define ENTRYPOINT_DIRECTORY "/snapshot-entrypoint"
#define ENTRYPOINT_INJECTED ENTRYPOINT_DIRECTORY "/restore-entrypoint"
#define ENTRYPOINT_HOOK ENTRYPOINT_DIRECTORY "/restore-hook.so"

/* A volume of the downward API in a pod with LABEL_AUTO. Its file has ANNOTATION_AGENT_WAIT. */
#define NOTICE_DIRECTORY "/snapshot-notices"
#define NOTICE_AGENT_WAIT "agent-wait"

/* Files in the control directory. */
#define SENTINEL_READY "ready-for-snapshot"
#define SENTINEL_READY_OLD "ready-for-checkpoint" /* of Dynamo 1.1 and 1.2 */
#define SENTINEL_CAPTURED "snapshot-complete"
#define SENTINEL_RESTORED "restore-complete"
/* A copy of it that stays: workers of Dynamo 1.1 to 1.4 delete the original. */
#define SENTINEL_RESTORED_COPY ".restored"
/* Locked (flock(2)) while an agent works for the container. It is not empty while the container has
 * files of a restore that is neither complete nor undone. */
#define SENTINEL_PROGRESS ".restore-progress"
/* Why restore-entrypoint has started its command, for an agent that comes later. */
#define SENTINEL_COLD_START ".cold-start"
#define SENTINEL_FAILED "restore-failed"
/* Its last line if no later container of the pod is restored either. */
#define SENTINEL_FAILED_FINAL "final\n"
/* From the agent: start the command cold, to be saved. Its lines NAME=VALUE are variables to add.
 */
#define SENTINEL_START_SOURCE ".start-source"
/* Its name when the entry point has started the command. */
#define SENTINEL_SOURCE ".source"
/* Exists while the program must not get traffic: a source that is prepared, or a copy that has not
 * passed its hooks. */
#define SENTINEL_UNFIT ".unfit"
/* From the agent: the source is being woken, so a probe that waits disturbs no checkpoint. */
#define SENTINEL_WAKING ".waking"
/* From the agent: the source serves again, although SENTINEL_PROGRESS is still locked. The startup
 * probe writes it too, when it succeeds. */
#define SENTINEL_RELEASED ".released"
/* From the startup probe: the container's own probe has succeeded. */
#define SENTINEL_STARTED ".started"
#define RESTORE_CONTEXT "restore-context.json"

/* A file in the directory of a snapshot's id, with the result of the last capture by an agent. */
#define SNAPSHOT_DONE "checkpoint.done"

/* Another one, with the date on which `snapshotctl run --auto` has last saved or restored it. */
#define SNAPSHOT_USED "last-used"

/* Names (prctl(2), PR_SET_NAME) by which the first process of a container informs the agent: it
 * waits for the agent to restore a snapshot, it restores the snapshot itself, or it continues
 * without the agent. Until it has decided, it has the name of its program. */
#define PROCESS_WAITS "waits-for-agent"
#define PROCESS_RESTORES "restores-itself"
#define PROCESS_ALONE "needs-no-agent"

/* Whether a label or an annotation belongs to these protocols. */
bool vocabulary_has_key(const char *key);

/* Whether the agent reads the environment variable with this name. */
bool vocabulary_has_variable(const char *name);
