# SPDX-License-Identifier: Apache-2.0
# Real processes, as root. Some suites need the program ip.
subdir('workloads')

suite_programs += [workload, workload_static, make_snapshot,
  executable('history-workload', 'history-workload.c', dependencies: threads, override_options: uninstrumented),
  executable('rewrite-network', 'rewrite-network.c', dependencies: [basic, criu])]

suites += {
  'root/addresses': {},
  'root/attached': {},
  'root/bulk': {'long': true},
  'root/busy': {'long': true, 'leaks': false},
  'root/copies': {'long': true},
  'root/created': {'long': true},
  'root/criu-died': {},
  'root/driver-update': {},
  'root/entrypoint': {},
  # The tracks "killed" and "conflicts" depend on what happens at the same moment and are run by hand.
  'root/faults': {'long': true, 'slow': true, 'leaks': false, 'arguments': [
    '--build', meson.project_build_root(), '--seed', '5', '--tracks', 'capture,restore,driver,disk-full,damage']},
  'root/files': {'long': true, 'also': 'sanitized'},
  'root/flips': {'long': true},
  'root/forks': {'long': true},
  'root/formats': {'also': 'sanitized'},
  'root/history': {'long': true},
  'root/hook-actions': {'also': 'sanitized'},
  'root/hook-actions-containers': {'only_long': true, 'suite': 'container'},
  'root/hooks': {},
  'root/hung-disk': {},
  'root/jobs': {},
  'root/lifecycle': {'also': 'core'},
  'root/mounts': {'long': true, 'also': 'sanitized'},
  'root/network': {'also': 'sanitized'},
  'root/prefetch': {},
  'root/preflight': {'also': 'sanitized'},
  'root/random-memory': {'long': true},
  'root/randomness': {'long': true},
  'root/rehearsal': {'also': 'core'},
  'root/released': {},
  'root/releases': {'long': true},
  'root/servers': {'long': true},
  'root/side-by-side': {'long': true},
  'root/space': {'long': true},
  'root/state': {'long': true, 'slow': true, 'also': 'sanitized'},
  'root/store-writer': {'long': true},
  'root/suite': {'long': true, 'slow': true, 'leaks': false, 'also': 'sanitized'},
  'root/working-set': {'also': 'core'},
}
suite_programs += [amx_stand_in,
  executable('sequence-workload', 'sequence-workload.c', dependencies: threads, override_options: uninstrumented),
  executable('uprobes-workload', 'uprobes-workload.c', override_options: uninstrumented)]
suites += {'root/amx': {'long': true}, 'root/stable-criu': {}, 'root/uprobes': {'long': true}}

# Sanitizers need what the agent gives up, so this runs in other builds only.
if get_option('b_sanitize') == 'none'
  test('agent-confined', executable('test-confine', 'test-confine.c', dependencies: [agent, cmocka]), suite: 'root')
endif

# KILL_CRIU_ROUNDS=1000 in the environment makes it longer.
kill_criu_workload = executable('kill-criu-workload', 'kill-criu-workload.c', dependencies: threads,
  override_options: uninstrumented)
kill_criu = executable('kill-criu', 'kill-criu.c', dependencies: [basic, criu])
test('kill criu', kill_criu, args: [kill_criu_workload, private_criu, '20:60', '10:8', '10:1', '20:8:guard'],
  depends: criu_inside, suite: 'root', protocol: 'tap', timeout: 600)
