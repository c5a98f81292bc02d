image_lib = static_library('image',
  'bulk.c', 'bulk-sink.c', 'bulk-verify.c', 'bulk-writer.c', 'direct-reader.c', 'extent-writer.c',
  'extents.c', 'layout.c', 'manifest.c', 'pin.c', 'prefetch.c', 'read-ahead.c', 'read-queue.c',
  'restore-view.c', 'seal.c', 'seal-ahead.c', 'shard-window.c', 'shard-writer.c', 'snapshot.c',
  'tree.c', 'verify.c', 'working-directory.c', 'writeback.c',
  include_directories: source_dir, dependencies: [copy, jansson, uring])
image = declare_dependency(link_with: image_lib, include_directories: source_dir,
  dependencies: [copy, jansson])
