store_lib = static_library('store',
  'damage.c', 'directory.c', 'directory-board.c', 'directory-remove.c', 'directory-upload.c', 'gc.c',
  'group.c', 'kept-names.c', 'list.c', 'scratch.c', 'staging.c', 'store.c', 'tree.c', 'version.c',
  include_directories: source_dir, dependencies: [bulk, proc, protocol])
store = declare_dependency(link_with: store_lib, include_directories: source_dir,
  dependencies: [bulk, proc, protocol])
