store_lib = static_library('store',
  'damage.c',
  'directory.c', 'directory-remove.c', 'directory-upload.c', 'gc.c', 'group.c', 'kept-names.c', 'list.c',
  'materialize.c', 'scratch.c', 'staging.c', 'store.c', 'version.c', 'writer.c',
  include_directories: source_dir, dependencies: [copy, image, jansson, proc, protocol])
store = declare_dependency(link_with: store_lib, include_directories: source_dir,
  dependencies: [copy, image, jansson, proc, protocol])
