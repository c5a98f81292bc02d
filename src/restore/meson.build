restore_lib = static_library('restore',
  'check-addresses.c', 'check-gpus.c', 'check-ids.c', 'check-locks.c', 'check-processor.c',
  'check-writers.c', 'connections.c', 'device-memory.c', 'failure.c', 'files.c', 'group.c', 'labels.c', 'later-changes.c',
  'logs.c', 'memory.c', 'rehearsal.c', 'rehearsal-container.c', 'rehearsal-files.c', 'rehearsal-mounts.c', 'rehearsal-network.c', 'restore.c', 'start-criu.c', 'steps.c', 'tree.c',
  'container/authority.c', 'container/cgroups.c', 'container/check.c', 'container/file-rights.c', 'container/files.c', 'container/helper.c', 'container/stopper.c', 'container/launcher.c',
  'container/identity.c', 'container/limits.c', 'container/marker.c', 'container/network.c', 'container/program-capabilities.c', 'container/target.c',
  'container/authority-rule.c', 'container/check-driver.c', 'container/guard.c', 'container/leftovers.c', 'container/check-restored.c',
  include_directories: source_dir, dependencies: [basic, proc, cuda, gpumem, snapshot, criu, memory, container, jansson])
restore = declare_dependency(link_with: restore_lib, include_directories: source_dir,
  dependencies: [basic, proc, cuda, gpumem, snapshot, criu, memory, group, container, state, workload, jansson])
