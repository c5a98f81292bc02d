test('address-space',
  executable('test-address-space', 'test-address-space.c', dependencies: [basic, proc, suspend, cmocka]),
  suite: 'unit')
