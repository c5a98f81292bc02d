image_lib = static_library('image',
  'bulk.c', 'bulk-sink.c', 'bulk-verify.c', 'bulk-writer.c', 'direct-reader.c', 'extent-writer.c',
  'prefetch.c', 'read-ahead.c', 'read-queue.c', 'shard-window.c', 'shard-writer.c', 'writeback.c',
  include_directories: source_dir, dependencies: [blob, format, uring])
bulk = declare_dependency(link_with: image_lib, include_directories: source_dir,
  dependencies: [blob, format])
