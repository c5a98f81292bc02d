stream_lib = static_library('stream', 'write/stream.c', include_directories: source_dir, dependencies: format)
stream = declare_dependency(link_with: stream_lib, include_directories: source_dir, dependencies: format)

pack_dependencies = [blob, cache, stream, keys, proc, transfer]
pack_lib = static_library('pack', 'coder.c',
  'read/cache.c', 'read/disk-or-store.c', 'read/faults.c', 'read/parts.c', 'read/queue.c', 'read/reader.c', 'read/requests.c',
  'read/whole-packs.c',
  'write/budget.c', 'write/chunker.c', 'write/index.c', 'write/naming.c', 'write/packer.c',
  'write/pending-pack.c', 'write/pipeline.c', 'write/plan.c', 'write/range-queue.c', 'write/spool.c', 'write/uploader.c',
  include_directories: source_dir, dependencies: pack_dependencies)
pack = declare_dependency(link_with: pack_lib, include_directories: source_dir,
  dependencies: pack_dependencies)
