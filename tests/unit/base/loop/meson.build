test('loop', executable('test-loop', 'test-loop.c', dependencies: [basic, loop, cmocka]),
  suite: 'unit')
