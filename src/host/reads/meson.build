reads_lib = static_library('reads', 'kernel-types.c', 'lookups.c',
  'marks.c', 'names.c', 'record.c', 'recorder.c', 'rules.c', 'start-list.c', 'start-record.c',
  'temporary-uses.c', 'trace.c', 'trace-events.c', 'trace-programs.c',
  include_directories: source_dir, dependencies: [basic, proc, copy, snapshot, compare, jansson])
reads = declare_dependency(link_with: reads_lib, include_directories: source_dir,
  dependencies: [basic, proc, copy, snapshot, compare, jansson])
