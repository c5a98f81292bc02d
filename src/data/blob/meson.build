blob_lib = static_library('blob', 'blob.c', 'file.c',
  include_directories: source_dir, dependencies: [copy, uring])
blob = declare_dependency(link_with: blob_lib, include_directories: source_dir, dependencies: copy)
