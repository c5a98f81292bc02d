/* SPDX-License-Identifier: Apache-2.0 */
/* What `checkpoint`, `restore` and `shape` offer for pods of a Kubernetes cluster. Users read these
 * texts in the help, the completion and the manual. */
#include "base/protocol/vocabulary.h"
#include "host/engine/built-in.h"
#include "programs/snapshotctl/command.h"

#define OPTION_NAMESPACE(command)                                                       \
    {                                                                                   \
        .name = "namespace", .letter = 'n', .value = "NAME", .type = VALUE_TEXT,        \
        .help = "Namespace of the pod",                                                 \
        .more = "The default is the namespace in the manifest, or else the one of the " \
                "kubeconfig's context. An agent must serve this namespace.",            \
        .example = "snapshotctl " command " --namespace my-app"                         \
    }
#define OPTION_CONTEXT(command)                                                                 \
    {                                                                                           \
        .name = "kube-context", .value = "NAME", .type = VALUE_TEXT,                            \
        .help = "Context of the kubeconfig: cluster, user and namespace",                       \
        .more = "The default is the current context. snapshotctl reads the same kubeconfig as " \
                "kubectl: $KUBECONFIG or ~/.kube/config, or in a pod its service account.",     \
        .example = "snapshotctl " command " --kube-context staging"                             \
    }
#define OPTION_WORKLOAD(command)                                                               \
    {                                                                                          \
        .name = "workload", .value = "[KIND/]NAME", .type = VALUE_TEXT,                        \
        .help = "Object of the manifest to use, if several have a pod",                        \
        .more = "The default is the only one that is not a hook of Helm. NAMESPACE/KIND/NAME " \
                "also selects a namespace.",                                                   \
        .example = "snapshotctl " command " --workload deployment/web"                         \
    }
#define OPTION_SECCOMP(command)                                                                   \
    {                                                                                             \
        .name = "seccomp", .value = "PROFILE", .type = VALUE_TEXT, .initial = SECCOMP_PROFILE,    \
        .help = "Seccomp profile of the pod, by its name on the nodes",                           \
        .more = "The default profile comes with the agent's chart and turns off io_uring, which " \
                "can't be saved. It is only used for pods that have no profile, and not with "    \
                "--start inject. none: do not change the profile of the pod.",                    \
        .example = "snapshotctl " command " --seccomp none"                                       \
    }
#define OPTION_GPU_LIBRARY(command)                                                              \
    {                                                                                            \
        .name = "gpu-library", .value = "IMAGE", .type = VALUE_TEXT,                             \
        .help = "Image of the agent, which contains the library for GPU memory",                 \
        .more = "A container with NVIDIA GPUs loads this library (LD_PRELOAD), so that its GPU " \
                "memory is saved quickly. Placeholder images already contain it.",               \
        .example = "snapshotctl " command " --gpu-library agent:1"                               \
    }
#define OPTION_CONTAINERS(command)                                                            \
    {                                                                                         \
        .name = "containers", .letter = 'c', .value = "NAME,...", .type = VALUE_TEXT,         \
        .help = "Containers of the pod into which the snapshot is restored",                  \
        .more = "The default is the pod's annotation, or else the container 'main', or else " \
                "the only container.",                                                        \
        .example = "snapshotctl " command " --containers engine-0,engine-1"                   \
    }
#define OPTION_START(command)                                                                     \
    {                                                                                             \
        .name = "start", .value = "HOW", .type = VALUE_CHOICE, .initial = "inject",               \
        .choices = "inject|entrypoint|asleep", .completion = COMPLETE_CHOICES,                    \
        .help = "What the container runs until it is restored",                                   \
        .more = "inject: restore-entrypoint, which an init container brings into any image. It "  \
                "starts the original command if the restore fails. entrypoint: the same program " \
                "of a placeholder image. asleep: a shell script, for which the image needs `sh` " \
                "and `sleep`; the pod does not start if the restore fails.",                      \
        .example = "snapshotctl " command " --start entrypoint"                                   \
    }
#define OPTION_AGENT_IMAGE(command)                                                              \
    {                                                                                            \
        .name = "agent-image", .value = "IMAGE", .type = VALUE_TEXT,                             \
        .help = "Image of the agent, which contains restore-entrypoint",                         \
        .more = "For --start inject. By default the cluster is asked for it. If that fails and " \
                "--start is not given, the pods start asleep, and a note says so.",              \
        .example = "snapshotctl " command " --agent-image agent:1"                               \
    }
#define OPTION_OPENSHIFT(command)                                                  \
    {                                                                              \
        .name = "openshift", .type = VALUE_FLAG,                                   \
        .help = "Leave user ids and the seccomp profile to the cluster",           \
        .more = "OpenShift's default constraints refuse a pod that chooses them.", \
        .example = "snapshotctl " command " --openshift"                           \
    }
#define OPTION_READY(command)                                                                      \
    {                                                                                              \
        .name = "ready-by", .value = "WHAT", .type = VALUE_CHOICE, .choices = "file|probe|hooks",  \
        .completion = COMPLETE_CHOICES,                                                            \
        .help = "How the workload reports that it is ready for the checkpoint",                    \
        .more = "file, the default: it writes the file ready-for-snapshot to its control "         \
                "directory. probe: its readiness probe succeeds; without a probe, it is saved as " \
                "soon as it runs. Use probe for programs that do not know about snapshots. "       \
                "hooks, the default with an engine or a profile: the profile decides.",            \
        .example = "snapshotctl " command " --ready-by probe"                                      \
    }
#define OPTION_ENGINE(command)                                                                    \
    {                                                                                             \
        .name = "engine", .value = "ENGINE", .type = VALUE_CHOICE,                                \
        .choices = built_in_choice_list, .completion = COMPLETE_CHOICES,                          \
        .help = "Inference engine in the pod, to warm it up and to test restored pods",           \
        .more = "Sets the annotation nvidia.com/snapshot-engine, and the variables of the "       \
                "engine's profile. A restored pod is not Ready before its hooks have passed. If " \
                "only the image has the command, auto adds no variables: name the engine then.",  \
        .example = "snapshotctl " command " --engine vllm"                                        \
    }
#define OPTION_PROFILE(command)                                                                    \
    {                                                                                              \
        .name = "profile", .value = "FILE", .type = VALUE_TEXT, .completion = COMPLETE_FILE,       \
        .help = "Profile of your own in YAML or JSON (docs/reference/engines.md)",                 \
        .more = "Sets the annotation nvidia.com/snapshot-profile. Users who can read the pod can " \
                "read the profile.",                                                               \
        .example = "snapshotctl " command " --profile server.yaml"                                 \
    }
#define OPTION_MODEL(command)                                                                     \
    {                                                                                             \
        .name = "model", .value = "PATH", .type = VALUE_TEXT, .repeats = true,                    \
        .help = "Model file or folder in the container, to which the snapshot refers",            \
        .more = "Sets the annotation nvidia.com/snapshot-model. Weights that are in these files " \
                "are not stored, and restored pods need the same files. none: store all "         \
                "weights, also if the profile finds the model. See docs/reference/models.md.",    \
        .example = "snapshotctl " command " --model /models/llama"                                \
    }

#define CHECKPOINT "checkpoint --manifest worker.yaml"
#define RESTORE "restore --manifest worker.yaml --checkpoint-id warm"
#define SHAPE "shape --manifest deployment.yaml --checkpoint-id warm"

static const struct option_definition checkpoint_options[] = {
    {.name = "manifest",
     .letter = 'f',
     .value = "FILE",
     .type = VALUE_TEXT,
     .completion = COMPLETE_FILE,
     .required = true,
     .help = "Manifest of the pod in YAML or JSON; - means standard input",
     .more = "The file contains a Pod, or an object that creates pods, such as a Deployment; then "
             "one additional pod is started. It gets ConfigMaps, Secrets and claims from the "
             "cluster, so those of the file must be applied first. `kubectl get "
             "pod NAME -o yaml` prints the manifest of an existing pod.",
     .example = "snapshotctl checkpoint --manifest worker.yaml"},
    OPTION_WORKLOAD(CHECKPOINT),
    OPTION_NAMESPACE(CHECKPOINT),
    OPTION_CONTEXT(CHECKPOINT),
    {.name = "checkpoint-id",
     .value = "ID",
     .type = VALUE_NAME,
     .help = "Name of the snapshot",
     .more = "The default is manual-snapshot- and a number. If a snapshot of this name exists, it "
             "is kept and the command succeeds. Without --manifest, this option is called --id.",
     .example = "snapshotctl checkpoint --manifest worker.yaml --checkpoint-id warm"},
    {.name = "container",
     .letter = 'c',
     .value = "NAME",
     .type = VALUE_TEXT,
     .help = "Container of the pod to save",
     .more = "The default is the pod's annotation, or else the container 'main', or else the only "
             "container.",
     .example = "snapshotctl checkpoint --manifest worker.yaml --container engine"},
    OPTION_ENGINE(CHECKPOINT),
    OPTION_PROFILE(CHECKPOINT),
    OPTION_MODEL(CHECKPOINT),
    OPTION_READY(CHECKPOINT),
    OPTION_SECCOMP(CHECKPOINT),
    OPTION_OPENSHIFT(CHECKPOINT),
    OPTION_GPU_LIBRARY(CHECKPOINT),
    {.name = "cuda-checkpoint-wrap",
     .type = VALUE_FLAG,
     .help = "Accepted for scripts that were written for Dynamo Snapshot; has no effect",
     .more = "In Dynamo Snapshot, this option starts the workload with `cuda-checkpoint "
             "--launch-job`, which Stasis does not need for pods with several GPUs.",
     .example = "snapshotctl checkpoint --manifest worker.yaml --cuda-checkpoint-wrap"},
    {.name = "disable-cuda-checkpoint-job-file",
     .type = VALUE_FLAG,
     .help = "Accepted for scripts that were written for Dynamo Snapshot; has no effect",
     .more = "The opposite of --cuda-checkpoint-wrap, from earlier releases of Dynamo Snapshot.",
     .example = "snapshotctl checkpoint --manifest worker.yaml --disable-cuda-checkpoint-job-file"},
    {.name = "timeout",
     .letter = 't',
     .value = "SECONDS",
     .type = VALUE_DURATION,
     .initial = "45m",
     .help = "Cancel after this time, and remove the pod",
     .example = "snapshotctl checkpoint --manifest worker.yaml --timeout 10m"},
    END_OF_OPTIONS,
};

static const struct example checkpoint_examples[] = {
    {"snapshotctl checkpoint --manifest worker.yaml --checkpoint-id warm",
     "Run the pod once, and save it when it reports that it is ready."},
    {"snapshotctl checkpoint --manifest deployment.yaml --ready-by probe",
     "The same for a server that does not know about snapshots."},
    END_OF_EXAMPLES,
};

const struct command checkpoint_in_cluster = {
    .name = "checkpoint",
    .summary = "Save a pod of a Kubernetes cluster as a snapshot",
    .description =
        "Starts the pod of a manifest in a new Job, and waits until the agent on its node has "
        "saved it. Then the pod ends.\n\n"
        "If anything fails, or a signal stops the command, the Job and its pod are removed. Prints "
        "the lines status=completed, namespace=, name=, checkpoint_job=, checkpoint_id= and "
        "checkpoint_location=. The agent must be installed in the cluster "
        "(docs/reference/chart.md). This machine needs only a kubeconfig, and no root rights.",
    .options = checkpoint_options,
    .synopsis = "--manifest FILE [OPTION...]",
    .examples = checkpoint_examples,
    .remote = true,
    .handler = command_checkpoint_pod};

static const struct option_definition restore_options[] = {
    {.name = "manifest",
     .letter = 'f',
     .value = "FILE",
     .type = VALUE_TEXT,
     .completion = COMPLETE_FILE,
     .help = "Create a pod from this manifest in YAML or JSON; - means standard input",
     .more = "Use the manifest of the checkpoint, with the same image and volumes. Change the name "
             "of the pod if the first one still exists.",
     .example = "snapshotctl restore --manifest worker.yaml --checkpoint-id warm"},
    {.name = "pod",
     .value = "NAME",
     .type = VALUE_TEXT,
     .help = "Restore into this existing pod",
     .more = "The pod must have been created for a restore, for example with `snapshotctl shape`: "
             "with a control volume and a command that waits. Only its labels and annotations are "
             "changed.",
     .example = "snapshotctl restore --pod standby-1 --checkpoint-id warm"},
    {.name = "checkpoint-id",
     .value = "ID",
     .type = VALUE_NAME,
     .required = true,
     .help = "Name of the snapshot",
     .more = "The snapshot must have been taken in the same namespace. Its newest version is "
             "restored, unless the annotation nvidia.com/snapshot-artifact-version of the pod "
             "selects another one.",
     .example = "snapshotctl restore --manifest worker.yaml --checkpoint-id warm"},
    OPTION_WORKLOAD(RESTORE),
    OPTION_CONTAINERS(RESTORE),
    OPTION_NAMESPACE(RESTORE),
    OPTION_CONTEXT(RESTORE),
    OPTION_ENGINE(RESTORE),
    OPTION_PROFILE(RESTORE),
    OPTION_START(RESTORE),
    OPTION_AGENT_IMAGE(RESTORE),
    OPTION_SECCOMP(RESTORE),
    OPTION_OPENSHIFT(RESTORE),
    {.name = "wait",
     .letter = 'w',
     .type = VALUE_FLAG,
     .help = "Wait for the restore, and fail if it fails",
     .more = "Without this option, the command ends as soon as the cluster has accepted the "
             "request.",
     .example = "snapshotctl restore --manifest worker.yaml --checkpoint-id warm --wait"},
    {.name = "timeout",
     .letter = 't',
     .value = "SECONDS",
     .type = VALUE_DURATION,
     .initial = "45m",
     .help = "With --wait, stop waiting after this time; the pod stays",
     .example = "snapshotctl restore --pod standby-1 --checkpoint-id warm --wait --timeout 60"},
    END_OF_OPTIONS,
};

static const struct example restore_examples[] = {
    {"snapshotctl restore --manifest worker.yaml --checkpoint-id warm --wait",
     "Create a pod that continues from the snapshot."},
    {"snapshotctl restore --pod standby-1 --checkpoint-id warm",
     "Restore into a pod that waits for it."},
    END_OF_EXAMPLES,
};

const struct command restore_in_cluster = {
    .name = "restore",
    .summary = "Restore a snapshot in a pod of a Kubernetes cluster",
    .description =
        "Creates a pod from a manifest, or uses one that waits, and requests the restore from the "
        "agent on its node.\n\n"
        "Prints the lines status=requested (with --wait: status=completed), namespace=, name=, "
        "restore_pod=, checkpoint_id= and checkpoint_location=.\n\n"
        "In a cluster, --checkpoint-id names the snapshot, and -n means --namespace. On a machine, "
        "the snapshot is an argument of `snapshotctl restore`, and -n means --name.",
    .options = restore_options,
    .synopsis = "{--manifest FILE | --pod NAME} --checkpoint-id ID [OPTION...]",
    .examples = restore_examples,
    .remote = true,
    .handler = command_restore_pod};

static const struct option_definition shape_options[] = {
    {.name = "manifest",
     .letter = 'f',
     .value = "FILE",
     .type = VALUE_TEXT,
     .completion = COMPLETE_FILE,
     .help = "Manifest in YAML or JSON; - means standard input",
     .more = "The file contains a Pod, or an object with a pod template: a Deployment, "
             "ReplicaSet, StatefulSet, DaemonSet, Job, CronJob, or any other with spec.template. "
             "Other objects in the file are printed unchanged. Comments are lost.",
     .example = "snapshotctl shape --manifest deployment.yaml --checkpoint-id warm"},
    {.name = "checkpoint-id",
     .value = "ID",
     .type = VALUE_NAME,
     .help = "Name of the snapshot",
     .more = "Pods are restored from its newest version, unless the annotation "
             "nvidia.com/snapshot-artifact-version in the manifest selects another one.",
     .example = "snapshotctl shape --manifest deployment.yaml --checkpoint-id warm"},
    {.name = "auto",
     .type = VALUE_FLAG,
     .help = "Prepare pods for the label nvidia.com/snapshot-auto, which needs no id",
     .more = "Prepares each pod template that has the label. If none has it and the manifest has "
             "only one workload, that one gets the label. All other documents are passed on, so "
             "this is also a post-renderer for Helm and a function for Kustomize. Without "
             "--manifest, it reads standard input. See docs/reference/label.md.",
     .example = "snapshotctl shape --auto --manifest deployment.yaml"},
    OPTION_WORKLOAD(SHAPE),
    OPTION_CONTAINERS(SHAPE),
    OPTION_ENGINE(SHAPE),
    OPTION_PROFILE(SHAPE),
    OPTION_MODEL(SHAPE " --source"),
    OPTION_START(SHAPE),
    OPTION_AGENT_IMAGE(SHAPE),
    OPTION_NAMESPACE(SHAPE),
    OPTION_CONTEXT(SHAPE),
    {.name = "source",
     .type = VALUE_FLAG,
     .help = "Print the Job that takes the snapshot instead",
     .more =
         "`snapshotctl checkpoint --manifest` creates the same Job. Use this option to apply it "
         "yourself.",
     .example = "snapshotctl shape --manifest deployment.yaml --checkpoint-id warm --source"},
    OPTION_READY(SHAPE " --source"),
    OPTION_SECCOMP(SHAPE),
    OPTION_OPENSHIFT(SHAPE),
    OPTION_GPU_LIBRARY(SHAPE " --source"),
    END_OF_OPTIONS,
};

static const struct example shape_examples[] = {
    {"snapshotctl shape --auto --manifest deployment.yaml | kubectl apply -f -",
     "Let the first pod of a Deployment be saved, and later ones be restored."},
    {"snapshotctl shape --manifest deployment.yaml --checkpoint-id warm | kubectl apply -f -",
     "Let a Deployment start its pods from a snapshot."},
    END_OF_EXAMPLES,
};

const struct command shape_definition = {
    .name = "shape",
    .summary = "Prepare a Kubernetes manifest, so that its pods start from a snapshot",
    .description =
        "Prints a manifest with the additions that let its pods start from a snapshot. A pod that "
        "can't be restored starts as usual.\n\n"
        "This command changes nothing in the cluster: apply its output. It only asks the cluster "
        "for the image of the agent, unless --agent-image names that or --start needs none.",
    .options = shape_options,
    .synopsis = "{--auto | --manifest FILE --checkpoint-id ID} [OPTION...]",
    .examples = shape_examples,
    .remote = true,
    .handler = command_shape};
