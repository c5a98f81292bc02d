test('profile', executable('test-profile', 'test-profile.c', dependencies: [engine, cmocka]),
  suite: 'unit')
test('engine-workers', executable('test-engine-workers', 'test-workers.c', dependencies: [engine, cmocka]),
  suite: 'unit')
