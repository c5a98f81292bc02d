keys_lib = static_library('keys', 'cipher.c',
  'folder.c', 'generate.c', 'hmac.c', 'key.c', 'key-text.c', 'keyring.c', 'protection.c',
  include_directories: source_dir, dependencies: [format, http_text])
keys = declare_dependency(link_with: keys_lib, include_directories: source_dir,
  dependencies: [format, http_text])
