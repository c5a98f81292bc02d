bulk_lib = static_library('bulk',
  'bulk.c', 'direct-reader.c', 'extent-writer.c', 'read-queue.c', 'shard-window.c',
  'shard-writer.c', 'sink.c', 'verify.c', 'writeback.c', 'writer.c',
  include_directories: source_dir, dependencies: [blob, format, uring])
bulk = declare_dependency(link_with: bulk_lib, include_directories: source_dir,
  dependencies: [blob, format])
