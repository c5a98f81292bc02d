http_lib = static_library('http', 'base64.c', 'client.c', 'curl-library.c', 'exchange.c', 'grpc.c', 'grpc-memory.c',
  'lines.c',
  'printable.c', 'resolve.c',
  include_directories: source_dir, dependencies: [basic, loop, curl, dl, protobuf_c])
http = declare_dependency(link_with: http_lib, include_directories: source_dir,
  dependencies: [basic, loop, curl, dl, protobuf_c])

# Apart, as few programs serve anything.
microhttpd = dependency('libmicrohttpd')
http_listener_lib = static_library('http-listener', 'connections.c', 'listener.c',
  include_directories: source_dir, dependencies: [basic, loop, microhttpd])
http_listener = declare_dependency(link_with: http_listener_lib, include_directories: source_dir,
  dependencies: [basic, loop, microhttpd])
