yaml_files_lib = static_library('yaml-files', 'json-stream.c', 'yaml-document.c', 'yaml-reader.c', 'yaml-scalar.c',
  'yaml-tree.c', 'yaml-write.c', include_directories: source_dir, dependencies: [basic, http_text, jansson, yaml])
yaml_files = declare_dependency(link_with: yaml_files_lib, include_directories: source_dir,
  dependencies: [basic, http_text, jansson, yaml])
