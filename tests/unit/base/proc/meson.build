foreach name : ['proc-parse', 'proc-live']
  test(name,
    executable('test-' + name, 'test-' + name + '.c', dependencies: [basic, proc, cmocka]),
    suite: 'unit')
endforeach

# What preflight finds, printed for tests/root/preflight.py.
preflight_print = executable('preflight-print', 'preflight-print.c',
  dependencies: [basic, proc, capture])
test('preflight', python,
  args: [harness, files('../../../root/preflight.py'), '--criu', get_option('criu_prefix') / 'criu'],
  depends: preflight_print,
  suite: 'root', protocol: 'tap', timeout: 900)
