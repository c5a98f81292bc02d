hooks_lib = static_library('hooks',
  'canary.c', 'copy.c', 'crash.c', 'idle.c', 'record.c', 'sequence.c', 'source.c', 'waker.c',
  include_directories: source_dir, dependencies: [basic, proc, engine, hook, workload, jansson])
hooks = declare_dependency(link_with: hooks_lib, include_directories: source_dir,
  dependencies: [basic, proc, engine, hook, workload, jansson])
