test('supervisor',
  executable('test-supervisor', 'test-supervisor.c', dependencies: [basic, workload, cmocka]),
  suite: 'unit')
