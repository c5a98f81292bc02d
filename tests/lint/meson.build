tools = meson.project_source_root() / 'tools'

test('checkers', python, args: [harness, files('test-checkers.py')],
  suite: 'lint', protocol: 'tap', timeout: 120)
test('report', python, args: [harness, files('test-report.py')],
  suite: 'lint', protocol: 'tap', timeout: 120)
test('release', python, args: [harness, files('test-release.py')],
  suite: 'lint', protocol: 'tap', timeout: 120)
test('chart', python, args: [harness, files('test-chart.py')],
  suite: 'lint', protocol: 'tap', timeout: 120)
test('fetch-criu', python, args: [harness, files('test-fetch-criu.py'), '--tier', 'default'],
  suite: 'lint', protocol: 'tap', timeout: 120)
test('long fetch-criu', python, args: [harness, files('test-fetch-criu.py'), '--tier', 'long'],
  suite: 'deploy-long', protocol: 'tap', timeout: 300)
test('examples', find_program('test-examples'), suite: 'lint', protocol: 'tap', timeout: 120)
test('lint', find_program(tools / 'lint'), args: ['--tap', '--no-analyzer', '--build', meson.project_build_root()],
  suite: 'source', protocol: 'tap', timeout: 1600)
test('analyzer', find_program(tools / 'lint'), args: ['--tap', '--build', meson.project_build_root(), 'tidy'],
  suite: 'analyzer', protocol: 'tap', timeout: 3600)
test('scripts', find_program('test-scripts'), suite: 'lint', protocol: 'tap', timeout: 180)

if get_option('b_sanitize').contains('address')
  faulty = executable('faulty', 'faulty.c', dependencies: basic)
  test('sanitizers', python, args: [harness, files('test-sanitizers.py')], depends: faulty,
    suite: 'unit', protocol: 'tap', timeout: 120)
endif
