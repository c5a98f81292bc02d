preflight_sources = files(
  'check-container-end.c', 'check-container-files.c', 'check-descriptors.c', 'check-devices.c',
  'check-directory.c', 'check-epoll.c', 'check-files.c', 'check-gpus.c', 'check-counts.c', 'check-limits.c',
  'check-guards.c', 'check-lost-state.c', 'check-memory.c', 'check-mounts.c', 'check-namespaces.c', 'check-outside.c',
  'check-processes.c', 'check-queues.c', 'check-resources.c', 'check-security.c',
  'check-socket-files.c', 'check-sockets.c', 'check-space.c', 'check-uprobes.c', 'check-writes.c',
  'inspection.c', 'preflight.c', 'report.c',
  'snapshot-size.c')
