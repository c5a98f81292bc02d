preflight_sources = []
subdir('preflight')
capture_lib = static_library('capture',
  'access.c', 'capture.c', 'check-source.c', 'connections.c', 'container.c', 'created-files.c',
  'databases.c', 'descriptors.c', 'describe.c', 'device-memory.c', 'digests.c', 'dump.c',
  'environment.c', 'extra-state.c', 'failure.c', 'file-servers.c', 'files.c', 'gpu-worker.c', 'gpus.c', 'group.c',
  'labels.c', 'large-reads.c', 'loaded-models.c', 'memory.c', 'model-age.c', 'model-choice.c', 'model-speed.c', 'models.c', 'outputs.c', 'reads.c', 'rehearse.c', 'run.c', 'services.c', 'socket-names.c', 'source.c', 'stage.c', 'start-check.c', 'start-record.c', preflight_sources,
  include_directories: source_dir,
  dependencies: [basic, proc, cuda, gpumem, snapshot, criu, criu_messages, memory, container, hooks, jansson])
capture = declare_dependency(link_with: capture_lib, include_directories: source_dir,
  dependencies: [basic, proc, cuda, gpumem, snapshot, criu, memory, group, container, hooks, state, workload, jansson])
