protocol_lib = static_library('protocol', 'group.c', 'vocabulary.c',
  include_directories: source_dir, dependencies: basic)
protocol = declare_dependency(link_with: protocol_lib, include_directories: source_dir,
  dependencies: basic)
