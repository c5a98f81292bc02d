group_lib = static_library('group', 'connections.c', 'session.c',
  include_directories: source_dir, dependencies: [basic, proc, protocol, snapshot, cuda, criu, criu_messages, jansson])
group = declare_dependency(link_with: group_lib, include_directories: source_dir,
  dependencies: [basic, proc, protocol, snapshot, cuda, criu, jansson])
