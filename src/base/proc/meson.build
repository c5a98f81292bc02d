proc_lib = static_library('proc',
  'cgroup-limits.c', 'file-limit.c', 'resource-limits.c',
  'cgroups.c', 'credentials.c', 'descriptors.c', 'ending.c', 'firewall.c', 'filters.c', 'maps.c', 'mounts.c',
  'connection-filter.c', 'io-uring.c', 'namespaces.c', 'netfilter.c', 'open-as.c', 'pagemap.c',
  'parse.c', 'process.c', 'processor.c', 'restricted-files.c', 'security-module.c',
  'socket-file.c', 'socket-owners.c', 'sockets.c', 'terminal-queue.c',
  'thread-id.c', 'tree.c',
  include_directories: source_dir)
proc = declare_dependency(link_with: proc_lib, include_directories: source_dir, dependencies: [basic])
