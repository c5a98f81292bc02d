cache_lib = static_library('cache', 'cache.c', 'entry.c', 'pace.c', 'ranges.c', 'space.c',
  include_directories: source_dir, dependencies: [format, proc])
cache = declare_dependency(link_with: cache_lib, include_directories: source_dir,
  dependencies: [format, proc])
