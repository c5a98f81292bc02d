# For tests/vm/run. Static, because the containers there have no C library.
executable('vm-workload', 'workload.c', link_args: '-static', dependencies: dependency('threads'),
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_pie=false'])
