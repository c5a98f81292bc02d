rootfs_lib = static_library('rootfs',
  'apply.c', 'ids.c', 'impersonation.c', 'large-file-load.c', 'large-files.c', 'metadata.c', 'overlay.c', 'path.c',
  'period.c', 'permit.c', 'reader.c', 'rights.c', 'save.c', 'target.c', 'undo.c', 'writer.c',
  include_directories: source_dir, dependencies: [basic, proc, snapshot, jansson, archive])
rootfs = declare_dependency(link_with: rootfs_lib, include_directories: source_dir,
  dependencies: [basic, proc, snapshot, jansson, archive])
