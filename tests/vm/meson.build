# For tests/vm/run. Static, because the containers there have no C library.
executable('vm-workload', 'workload.c', link_args: '-static', dependencies: dependency('threads'),
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_pie=false'])

suites += {
  'vm/archive': {'suite': 'server', 'only_long': true, 'slow': true},
  'vm/core': {'suite': 'server', 'only_long': true, 'slow': true},
  'vm/preemption': {'suite': 'server', 'only_long': true, 'slow': true},
  'vm/restrictions': {'suite': 'server', 'only_long': true, 'slow': true},
  'vm/services': {'suite': 'server', 'long': true, 'slow': true},
}
