foreach name : ['cgroups', 'proc-parse', 'proc-live']
  test(name,
    executable('test-' + name, 'test-' + name + '.c', dependencies: [basic, proc, cmocka]),
    suite: 'unit')
endforeach

# What preflight finds, printed for tests/root/preflight.py.
preflight_print = executable('preflight-print', 'preflight-print.c',
  dependencies: [basic, proc, capture])
suite_programs += preflight_print
