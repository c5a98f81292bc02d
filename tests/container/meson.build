# SPDX-License-Identifier: Apache-2.0
# Real container runtimes, as root: `meson test --suite container`. README.md says what they need.
suite_programs += [
  executable('find-container', 'find-container.c', dependencies: [basic, container, jansson]),
  executable('restore-with-progress', 'restore-with-progress.c', dependencies: [archive, basic, jansson, restore]),
  executable('run-order', 'run-order.c', dependencies: agent, link_args: ['-Wl,--copy-dt-needed-entries']),
]

suites += {
  'container/bed_selftest': {'only_long': true},
  'container/compare-proto': {},
  'container/cuda': {'long': true, 'also': 'sanitized'},
  'container/docker': {},
  'container/entrypoint': {'also': 'core'},
  'container/faults': {'long': true, 'slow': true, 'leaks': false,
    'arguments': ['--build', meson.project_build_root()]},
  'container/flips': {'only_long': true},
  'container/gate': {'long': true, 'leaks': false, 'also': 'sanitized'},
  'container/models': {},
  'container/object-store': {},
  'container/on-request': {'also': 'core'},
  'container/reach': {'long': true},
  'container/replay': {'also': 'sanitized'},
  'container/runtimes': {},
  'container/self-restore-remote': {'long': true},
  'container/slow-store': {'only_long': true},
  'container/standalone': {'long': true},
  'container/workloads': {'long': true, 'slow': true, 'leaks': false, 'also': 'sanitized',
    'arguments': ['--snapshotctl', snapshotctl, '--workload', workload_static]},
}
