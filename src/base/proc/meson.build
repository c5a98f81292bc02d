proc_lib = static_library('proc',
  'cgroup-limits.c', 'file-limit.c', 'resource-limits.c',
  'cgroups.c', 'credentials.c', 'descriptors.c', 'ending.c', 'firewall.c', 'filters.c', 'maps.c', 'mounts.c',
  'connection-filter.c', 'io-uring.c', 'namespaces.c', 'netfilter.c', 'open-as.c', 'outputs.c', 'pagemap.c',
  'parse.c', 'privileges.c', 'process.c', 'processor.c', 'restricted-files.c', 'security-module.c',
  'socket-file.c', 'socket-owners.c', 'sockets.c', 'terminal-queue.c',
  'thread-id.c', 'tree.c', 'usage.c',
  include_directories: source_dir)
proc = declare_dependency(link_with: proc_lib, include_directories: source_dir, dependencies: [basic])

# Apart, as few programs need libseccomp.
confinement_lib = static_library('confinement', 'confinement.c', include_directories: source_dir,
  dependencies: seccomp)
confinement = declare_dependency(link_with: confinement_lib, include_directories: source_dir, dependencies: seccomp)
