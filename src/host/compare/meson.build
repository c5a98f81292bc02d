compare_lib = static_library('compare', 'compare.c', 'folders.c', 'library-cache.c', 'machine-names.c',
  'models.c', 'opened.c', 'read-list.c', 'table.c',
  include_directories: source_dir, dependencies: state)
compare = declare_dependency(link_with: compare_lib, include_directories: source_dir,
  dependencies: state)
