records_lib = static_library('records',
  'connections.c', 'directory.c', 'logs.c', 'record.c', 'retention.c', 'suspensions.c', 'workloads.c',
  include_directories: source_dir, dependencies: [basic, proc, snapshot, jansson])
records = declare_dependency(link_with: records_lib, include_directories: source_dir,
  dependencies: [basic, proc, snapshot, jansson])
