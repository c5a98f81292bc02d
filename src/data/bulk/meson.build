bulk_lib = static_library('bulk',
  'bulk.c', 'load.c', 'load-parts.c', 'model-files.c', 'model-rest.c', 'plan.c', 'shard-window.c',
  'shard-writer.c', 'sink.c', 'verify.c', 'writeback.c', 'writer.c',
  include_directories: source_dir, dependencies: [blob, format, stream])
bulk = declare_dependency(link_with: bulk_lib, include_directories: source_dir,
  dependencies: [blob, format, stream])
