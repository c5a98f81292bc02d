memory_lib = static_library('memory', 'candidates.c', 'forked.c', 'huge-pages.c', 'load.c', 'save.c', 'select.c',
  'shmem.c',
  include_directories: source_dir, dependencies: [basic, proc, copy, snapshot, cuda, criu, jansson])
memory = declare_dependency(link_with: memory_lib, include_directories: source_dir,
  dependencies: [basic, proc, copy, snapshot, cuda, criu])
