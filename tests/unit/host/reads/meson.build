test('start-list',
  executable('test-start-list', 'test-start-list.c', dependencies: [basic, reads, cmocka]),
  suite: 'unit')
test('read-rules', executable('test-read-rules', 'test-rules.c', dependencies: [basic, reads, cmocka]),
  suite: 'unit')
test('read-models', executable('test-read-models', 'test-models.c', dependencies: [snapshot_fixture, reads]),
  suite: 'unit')
test('trace', executable('test-trace', 'test-trace.c', dependencies: [basic, reads, cmocka]), suite: 'unit')
test('read-list', executable('test-read-list', 'test-read-list.c', dependencies: [basic, reads, cmocka]),
  suite: 'unit')
