test('records', executable('test-records', 'test-records.c', dependencies: [records, cmocka]),
  suite: 'unit')
test('suspensions',
  executable('test-suspensions', 'test-suspensions.c', dependencies: [basic, proc, records, cmocka]),
  suite: 'unit')
