model_lib = static_library('model',
  'gguf.c', 'hub.c', 'listing.c', 'lookup.c', 'model-set.c', 'safetensors.c', 'tensor-table.c',
  'filter.c', 'fingerprint.c', 'record.c', 'refer.c', 'rewrite.c', 'search.c', 'search-index.c', 'verdict.c',
  include_directories: source_dir, dependencies: [bulk, jansson, proc])
model = declare_dependency(link_with: model_lib, include_directories: source_dir,
  dependencies: [bulk, jansson, proc])
