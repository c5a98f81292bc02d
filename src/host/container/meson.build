container_lib = static_library('container',
  'container.c', 'cri.c', 'find.c', 'gate.c', 'own.c', 'query-inside.c', 'record.c', 'record-process.c', 'restored.c',
  'runtime-state.c', 'setup.c', 'stop-threads.c', 'upper.c', 'view.c',
  include_directories: source_dir,
  dependencies: [basic, proc, http, rootfs, cri_messages, jansson])
container = declare_dependency(link_with: container_lib, include_directories: source_dir,
  dependencies: [basic, proc, http, rootfs, cri_messages, jansson])
