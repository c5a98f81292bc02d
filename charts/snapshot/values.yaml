# SPDX-License-Identifier: Apache-2.0
# The tables of README.md are made from these comments. The chart refuses values that it does not
# know (values.schema.json).

# Where snapshots are kept.
storage:
  # `pvc` for a shared volume, `s3` for an S3 bucket, `az` for Azure Blob Storage, or `oci` for a
  # registry.
  type: pvc
  # Who mounts the volume: the agents (`agentMount`), or the workloads' own pods (`podMount`).
  accessMode: agentMount
  pvc:
    # Whether to create the claim. Turn this off if it exists already, or if nobody needs one.
    create: true
    # The name of the claim.
    name: snapshot-pvc
    # The size of the claim.
    size: 1Ti
    # Its storage class. If this is empty, it is the cluster's default class.
    storageClass: ""
    # Its access mode. `ReadWriteOnce` is enough for a single node.
    accessMode: ReadWriteMany
    # Where the volume is mounted.
    basePath: /checkpoints
  s3:
    # `s3://BUCKET/PREFIX` or `s3://HOST/BUCKET/PREFIX`.
    uri: ""
    # The bucket, if you don't set `uri`.
    bucket: ""
    # The prefix in that bucket.
    prefix: ""
    # The server. If this is empty, it is the host in `uri`, or else AWS.
    endpoint: ""
    # The region of the bucket.
    region: ""
    # `path` or `virtual-host`. If this is empty, Stasis chooses by the server.
    addressingMode: ""
    # A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Without a Secret, the
    # agents use the identity of their service account or of their node.
    credentialsSecretRef: ""
    auth:
      credentialsSecretRef:
        # A Secret with a credentials file of AWS, as an alternative to the one above.
        name: ""
        # The key of that file in the Secret.
        key: credentials
    # For a private certificate authority, set `caBundleConfigMapRef` to the name of a ConfigMap
    # with the key `ca.crt`, or to `{name: NAME, key: KEY}`.
    tls: {}
  az:
    # `az://ACCOUNT.blob.core.windows.net/CONTAINER/PREFIX`.
    uri: ""
    # A Secret with the key `AZURE_STORAGE_KEY`, `AZURE_STORAGE_SAS_TOKEN` or
    # `AZURE_STORAGE_CONNECTION_STRING`. Without a Secret, the agents use their workload identity.
    credentialsSecretRef: ""
  oci:
    # `oci://REGISTRY/REPOSITORY`.
    uri: ""
    # A Secret of the type `kubernetes.io/dockerconfigjson`.
    credentialsSecretRef: ""
    # The node's folder with the mirrors and certificate authorities of registries, such as
    # `/etc/containerd/certs.d`.
    hostsPath: ""
    # The same as `storage.s3.tls`, for the registry.
    tls: {}
  # A Secret with keys that sign and encrypt snapshots. Without it, they are neither signed nor
  # encrypted. This value and the remaining ones, except the last, are for `s3`, `az` and `oci`.
  keysSecretRef: ""
  # Whether to allow a server without TLS.
  plainHttp: false
  # URLs of caches that are asked before the store.
  mirrors: []
  proxy:
    # A proxy between the agents and the store.
    url: ""
    # Hosts that are reached without the proxy.
    except: []
  # The most bytes a second for each operation, such as `500MB`. Empty means no limit.
  rateLimit: ""
  # The most connections for each operation. With 0, Stasis uses its default.
  connections: 0
  # More environment variables, written as in a container, for all pods that use the store.
  env: []
  cache:
    # Whether each node keeps what it has saved or restored, to speed up its next restore.
    enabled: true
    # The node's folder for that cache.
    hostPath: /var/lib/stasis-agent/cache
    # Its size, such as `200GiB`. If this is empty, it takes a share of the disk.
    size: ""
  scratch:
    # The node's folder for files that wait for their upload.
    hostPath: /var/lib/stasis-agent/scratch
  # The host path that pods with ChReK's signal files mount. Leave it empty if no pod uses them.
  signalHostPath: ""

# The agent, a privileged pod on each node that saves and restores the other pods.
daemonset:
  image:
    # The image of the agent. The operator, and the init container of your pods, use it too. A
    # published chart names the image in its own registry.
    repository: localhost/stasis-agent
    # If this is empty, it is the chart's version. But with another repository it is 0.1.0, which
    # scripts for earlier releases expect, so set both.
    tag: ""
    # The pull policy of the chart's pods.
    pullPolicy: IfNotPresent
  # `trace`, `debug`, `info`, `warn` or `error`.
  snapshotLogLevel: info
  # More environment variables for the agent, written as in a container.
  env: []
  # Secrets with which the chart's pods pull the image.
  imagePullSecrets: []
  # Requests and limits of the agent alone. Its checkpoints and restores run outside them.
  resources:
    limits:
      memory: 4Gi
    requests:
      cpu: 50m
      memory: 64Mi
  # The nodes that get an agent. NVIDIA's GPU Operator sets this label. `null` selects all nodes.
  nodeSelector:
    nvidia.com/gpu.present: "true"
  # By default, agents tolerate every `NoSchedule` taint. Jobs that delete snapshots get only the
  # tolerations that have a key.
  tolerations:
    - key: nvidia.com/gpu
      operator: Exists
      effect: NoSchedule
    - key: dedicated
      operator: Exists
      effect: NoSchedule
    - operator: Exists
      effect: NoSchedule
  # The RuntimeClass that gives the agent the GPU driver. Set it to `""` to use no RuntimeClass.
  runtimeClassName: nvidia
  # More labels for the agent's pods.
  podLabels: {}
  # More annotations for the agent's pods.
  podAnnotations: {}
  # The affinity of the agent's pods.
  affinity: {}
  # This class makes a full node find room for its agent, and not evict it. `""` sets none.
  priorityClassName: system-cluster-critical

# The operator decides which pod with the label is saved. It also handles DynamoCheckpoints,
# PodSnapshots and SnapshotJobs.
operator:
  # Whether it handles those three kinds. For the label, `auto.enabled` starts it.
  enabled: false
  # With several replicas, one works, and another takes over if that one fails.
  replicas: 1
  # Requests and limits of the operator.
  resources:
    limits:
      memory: 128Mi
    requests:
      cpu: 10m
      memory: 32Mi
  # The nodes on which the operator may run.
  nodeSelector: {}
  # The tolerations of the operator.
  tolerations: []
  # More environment variables for the operator, and for the Jobs that delete snapshots and
  # uninstall it.
  env: []
  crds:
    # Whether to install the custom resource definitions. Those that somebody else has installed
    # are never changed.
    install: true
  graphs:
    # Whether it also runs DynamoGraphDeployments. Use this only without Dynamo's own operator.
    enabled: false
  podSnapshots:
    # Whether it handles PodSnapshots and SnapshotJobs. Turn this off if NVIDIA's standalone
    # Snapshot is installed.
    enabled: true
  checkpoint:
    # Whether it creates checkpoints. This section has the form that Dynamo's operator uses.
    enabled: true
    # The image from which pods with GPUs get the library for device memory, by default the
    # agent's. With `""`, they are saved without that library.
    # gpuLibraryImage: ""
    # The image from which restored pods get their entry point, by default the agent's. With `""`,
    # they need placeholder images.
    # agentImage: ""

# The container runtime of the nodes.
runtime:
  # `containerd` or `crio`. If this is empty, it is `crio` on OpenShift and `containerd` elsewhere.
  type: ""
  # Its socket, by default `/run/containerd/containerd.sock` or `/var/run/crio/crio.sock`.
  socketPath: ""
  # The folder in which it keeps images, for the agent to mount read-only. If this is empty, the
  # agent reaches that folder through the runtime's own processes.
  storageDir: ""

gpu:
  # The node's folder with `libcuda.so.1` and `libnvidia-ml.so.1`. Leave it empty if NVIDIA's
  # container runtime provides them.
  libraries: ""

kubelet:
  # The kubelet's folder, below which it looks for seccomp profiles.
  directory: /var/lib/kubelet

journal:
  # The node's folder in which an agent records its operations, so that its successor can go on
  # with them.
  hostPath: /run/stasis

openshift:
  # Set this on OpenShift.
  enabled: false

seccomp:
  # Whether the agent installs the seccomp profile `profiles/block-iouring.json` on its node.
  deploy: true

serviceAccount:
  # Whether to create the agent's service account.
  create: true
  # Its name. If this is empty, it is the name of the agent's DaemonSet.
  name: ""
  # Its annotations, such as the role of a cloud's workload identity.
  annotations: {}

rbac:
  # Whether to create the roles and their bindings.
  create: true
  # Whether Stasis serves only the pods in the namespace of the release.
  namespaceRestricted: true
  # Whether a ValidatingAdmissionPolicy limits what the agent's account may change. With `null`, it
  # does if the chart creates that account and its roles, and the release has `auto.enabled` or
  # serves all namespaces.
  limitAgent: null

admission:
  # Whether pods with the annotation `nvidia.com/restore-from` are restored from the snapshot that
  # it names. The cluster needs MutatingAdmissionPolicy for this.
  enabled: false

# Automatic snapshots of pods with the label `nvidia.com/snapshot-auto: "true"`.
auto:
  # Whether such pods are saved and restored. This starts the operator.
  enabled: false
  # Whether an admission policy, or else the operator's webhook, prepares these pods. If you turn
  # this off, prepare their manifests with `snapshotctl shape --auto`.
  admission: true
  # Set a port if the API server can't reach pods, as on EKS with Calico or Cilium. The operator
  # then uses its node's network, with the webhook at this port and its metrics at the next.
  webhookHostPort: 0
  # A snapshot is deleted this long after the last use of its pod template.
  keepUnused: 24h
  # The same, if a workload still has that pod template but no pod.
  keepIdle: 720h

# A CronJob that deletes old snapshots. A snapshot is deleted only if it meets all the conditions
# that you set, and if no pod, workload, AutoSnapshot, DynamoCheckpoint or DynamoGraphDeployment
# refers to it.
retention:
  # Whether to create the CronJob.
  enabled: false
  # When it runs.
  schedule: "17 3 * * *"
  # Delete only snapshots that are older than this.
  olderThan: 30d
  # Keep this many of the newest versions of each snapshot.
  keepVersions: null
  # Delete the oldest snapshots until the rest fits into this size, such as `500GiB`.
  maxSize: ""
  # The ids of snapshots that are never deleted.
  except: []
  # Delete nothing, and only write into the Job's log what would be deleted.
  dryRun: false
  # More environment variables for the Job.
  env: []

metrics:
  # Whether pods get the annotations that Prometheus servers look for.
  annotations: true
  podMonitor:
    # Whether to create a PodMonitor for the Prometheus Operator.
    enabled: false
    # How often Prometheus reads the metrics.
    interval: 30s
    # More labels for the PodMonitor.
    labels: {}
  prometheusRule:
    # Whether to create a PrometheusRule with alerts.
    enabled: false
    # More labels for the PrometheusRule.
    labels: {}
  dashboard:
    # Whether to create a ConfigMap with a Grafana dashboard.
    enabled: false
    # The labels by which Grafana's sidecar finds it.
    labels:
      grafana_dashboard: "1"

# Replaces the chart's name in the names and labels of objects.
nameOverride: ""
# Replaces the whole first part of the names of objects.
fullnameOverride: ""

# The agent's configuration file. It takes more keys than these: see "Configuration of the agent" in
# the manual's page `reference/chart.md`.
config:
  agent:
    # How a checkpoint is requested: by labels of pods (`watcher`), or by `POST /checkpoint`
    # (`http`).
    signalSource: watcher
    # The address of the agent's HTTP server, which also has its health and metrics.
    listenAddr: ":8080"
  overlay:
    # Changed files of a container that a snapshot leaves out, unless they are open or mapped.
    exclusions:
      - /proc
      - /sys
      - /dev
      - "*/.cache/huggingface"
      - "*/__pycache__"
      - "*.pyc"
  restore:
    # How long a restore may take.
    restoreTimeoutSeconds: 7200
  # Options of CRIU, as Dynamo Snapshot names them. `tcpEstablished` is the opposite of `tcpClose`,
  # unless you set both to `false`.
  criu:
    binaryPath: /usr/local/sbin/criu
    ghostLimit: 536870912
    logLevel: 4
    workDir: /var/criu-work
    leaveRunning: true
    shellJob: true
    tcpClose: false
    fileLocks: true
    orphanPtsMaster: true
    extUnixSk: true
    linkRemap: true
    extMasters: true
    manageCgroupsMode: soft
    imageIoMode: direct
    rstSibling: true
    mntnsCompatMode: false
    evasiveDevices: true
    forceIrmap: true
    autoDedup: false
    lazyPages: false
    libDir: /usr/local/lib/snapshot/criu-plugins
    allowUprobes: true
    skipInFlight: true
