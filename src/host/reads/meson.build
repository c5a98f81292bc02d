reads_lib = static_library('reads', 'compare.c', 'marks.c', 'names.c', 'record.c', 'recorder.c',
  include_directories: source_dir, dependencies: [basic, proc, copy, snapshot, state, jansson])
reads = declare_dependency(link_with: reads_lib, include_directories: source_dir,
  dependencies: [basic, proc, copy, snapshot, state, jansson])
