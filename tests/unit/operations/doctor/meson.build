test('doctor-checks',
  executable('test-doctor-checks', 'test-checks.c', dependencies: [doctor, cmocka]),
  suite: 'unit')
