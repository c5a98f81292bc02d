# Apart, for programs that only check a URL.
location_lib = static_library('location', 'location.c', include_directories: source_dir, dependencies: basic)
location = declare_dependency(link_with: location_lib, include_directories: source_dir, dependencies: basic)

transfer_lib = static_library('transfer', 'channel.c', 'listing.c', 'process.c', 'protocol.c', 'relay.c',
  'single.c', 'speed.c',
  include_directories: source_dir, dependencies: [copy, http_text, jansson, location])
transfer = declare_dependency(link_with: transfer_lib, include_directories: source_dir,
  dependencies: [copy, http_text, jansson, location])
