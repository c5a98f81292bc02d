# Preloaded into CRIU, which brings its own C library: nothing but that, and no sanitizers.
changed_texts = files('descriptors.c', 'forked-devices.c', 'mount-lines.c')
tracee = files('tracee.c', 'undo-log.c')
companion = files('companion.c', 'threads.c')
criu_inside_sources = [files('amx.c', 'breakpoints.c', 'bulk.c', 'calls.c', 'confinement.c',
  'deferred-state.c', 'fifos.c', 'files.c', 'firewall.c', 'fork-pool.c', 'freebind.c', 'injected.c', 'inside.c',
  'kernel-cache.c', 'labels.c', 'losses.c', 'mptcp.c', 'names.c', 'own-proc.c', 'pagemap.c', 'peers.c', 'plugins.c',
  'ptrace.c', 'protection.c', 'records.c', 'reserve.c', 'rights.c', 'stop-signals.c',
  'subreapers.c', 'syscalls.c', 'terminals.c', 'transport.c', 'unix-queues.c', 'vdso.c', '../../proc/reset-filter.c',
  '../../proc/terminal-queue.c'), changed_texts, companion, tracee]
criu_inside = shared_module('criu-inside', criu_inside_sources,
  name_prefix: '',
  include_directories: source_dir,
  gnu_symbol_visibility: 'hidden',
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_lundef=false'],
  install: true, install_dir: libexecdir)
