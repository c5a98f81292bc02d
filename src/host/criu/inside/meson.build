# Preloaded into CRIU, which brings its own C library: nothing but that, and no sanitizers.
changed_texts = files('core/descriptors.c', 'memory/forked-devices.c', 'core/mount-lines.c')
tracee = files('core/peek.c', 'core/tracee.c', 'guard/undo-log.c')
companion = files('quirks/companion.c', 'core/threads.c')
criu_inside_sources = [files(
  'core/bulk.c', 'core/calls.c', 'core/files.c', 'core/hooks.c',
  'core/inside.c', 'core/kernel-cache.c',
  'core/labels.c', 'core/losses.c', 'core/plugins.c', 'core/ptrace.c', 'core/records.c',
  'core/syscalls.c',
  'memory/amx.c', 'memory/fork-pool.c', 'memory/pagemap.c', 'memory/reserve.c', 'memory/uprobes.c',
  'confine/deferred-state.c', 'confine/injected.c', 'confine/names.c', 'confine/own-proc.c',
  'confine/peers.c', 'confine/rights.c', 'confine/sequences.c', 'confine/transport.c',
  'confine/vdso.c',
  'guard/breakpoints.c', 'guard/firewall.c',
  'quirks/confinement.c', 'quirks/fifos.c', 'quirks/freebind.c', 'quirks/mptcp.c',
  'quirks/protection.c', 'quirks/stop-signals.c', 'quirks/subreapers.c', 'quirks/terminals.c',
  'quirks/tcp-repair.c', 'quirks/unix-queues.c',
  '../../../base/proc/connection-filter.c', '../../../base/proc/terminal-queue.c'), changed_texts, companion, tracee]
criu_inside = shared_module('criu-inside', criu_inside_sources,
  name_prefix: '',
  include_directories: source_dir,
  gnu_symbol_visibility: 'hidden',
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_lundef=false'],
  install: true, install_dir: libexecdir)
