# Apart, for programs that link libcurl themselves or need none.
http_text_lib = static_library('http-text', 'base64.c', 'printable.c',
  include_directories: source_dir, dependencies: basic)
http_text = declare_dependency(link_with: http_text_lib, include_directories: source_dir, dependencies: basic)

# For both kinds of programs.
curl_shared_lib = static_library('curl-shared', 'curl-shared.c',
  include_directories: source_dir, dependencies: [http_text, curl])
curl_shared = declare_dependency(link_with: curl_shared_lib, dependencies: [http_text, curl])

http_lib = static_library('http', 'client.c', 'curl-library.c', 'exchange.c', 'grpc.c', 'grpc-memory.c',
  'lines.c', 'resolve.c',
  include_directories: source_dir, dependencies: [basic, curl_shared, loop, dl, protobuf_c])
http = declare_dependency(link_with: http_lib, include_directories: source_dir,
  dependencies: [basic, curl_shared, loop, dl, protobuf_c])

# Apart, as few programs serve anything.
microhttpd = dependency('libmicrohttpd')
http_listener_lib = static_library('http-listener', 'connections.c', 'listener.c',
  include_directories: source_dir, dependencies: [basic, loop, microhttpd])
http_listener = declare_dependency(link_with: http_listener_lib, include_directories: source_dir,
  dependencies: [basic, loop, microhttpd])
