workload_lib = static_library('workload',
  'gate-table.c', 'own-files.c', 'own-files-save.c', 'own-files-watch.c',
  'path-claims.c', 'path-holder.c', 'pod-processes.c', 'port-gate.c', 'private-view.c',
  'phases.c', 'start.c', 'stop.c', 'supervisor.c', 'supervisor-loop.c', 'supervisor-message.c',
  'supervisor-namespaces.c', 'supervisor-identity.c', 'user.c', 'watchdog.c',
  include_directories: source_dir, dependencies: [basic, proc, snapshot, records, criu, rootfs, reads, jansson])
workload = declare_dependency(link_with: workload_lib, include_directories: source_dir,
  dependencies: [basic, proc, snapshot, records, criu, rootfs, reads, jansson])

# Saved with every workload, so: static, no sanitizer, nothing of the machine.
executable('stasis-root', 'root-process.c', link_args: ['-static'],
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_pie=false', 'b_lundef=true'],
  install: true, install_dir: libexecdir)
