state_lib = static_library('state',
  'compiled-kernels.c',
  'digest-cache.c', 'exemptions.c', 'file-digests.c', 'file-identity.c',
  'file-uses.c', 'attributes.c', 'enter.c', 'kept-files.c', 'kept-files-save.c', 'kinds.c', 'remap.c',
  'resources.c', 'shared-memory.c', 'shared-memory-index.c',
  'socket-groups.c', 'socket-links.c', 'socket-options.c',
  'working-set.c', 'working-set-prefetch.c', 'written-files.c', 'xattrs.c',
  include_directories: source_dir, dependencies: [basic, proc, copy, snapshot, records, criu, rootfs, jansson])
state = declare_dependency(link_with: state_lib, include_directories: source_dir,
  dependencies: [basic, proc, copy, snapshot, records, criu, rootfs, jansson])
