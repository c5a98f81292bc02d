test('start-list',
  executable('test-start-list', 'test-start-list.c', dependencies: [basic, reads, cmocka]),
  suite: 'unit')
