criu_lib = static_library('criu',
  'due-hooks.c', 'find.c', 'guard.c', 'launch.c', 'log.c', 'repair.c', 'session.c', 'trial.c',
  'inside/core/peek.c', 'inside/core/tracee.c', 'inside/guard/undo-log.c',
  'images/aliases.c', 'images/calls.c', 'images/check-files.c', 'images/check-namespaces.c',
  'images/credentials.c', 'images/deferred-state.c', 'images/deleted.c', 'images/file-locks.c', 'images/files.c',
  'images/filters.c', 'images/forked-pages.c', 'images/free-ids.c', 'images/images.c', 'images/memory.c',
  'images/limits.c', 'images/message.c', 'images/renewed.c', 'images/watches.c',
  'images/open-descriptors.c', 'images/outputs.c', 'images/program.c', 'images/remapped.c', 'images/reserve.c',
  'images/sessions.c', 'images/shared-files.c', 'images/signals.c', 'images/sizes.c',
  'images/inherited-memory.c', 'images/labels.c', 'images/terminals.c', 'images/timers.c', 'images/volumes.c',
  'sockets/address.c', 'sockets/conflicts.c', 'sockets/exchange.c', 'sockets/foreign.c',
  'sockets/image.c', 'sockets/move.c', 'sockets/orphans.c',
  'sockets/ports.c', 'sockets/renumber.c', 'sockets/rewrite.c', 'sockets/streams.c', 'sockets/unix.c',
  c_args: '-DSTASIS_CRIU_PREFIX="' + get_option('criu_prefix') + '"',
  include_directories: source_dir, dependencies: [basic, proc, criu_messages, jansson])
criu = declare_dependency(link_with: criu_lib, include_directories: source_dir,
  dependencies: [basic, proc, jansson])
subdir('plugin')
subdir('inside')
