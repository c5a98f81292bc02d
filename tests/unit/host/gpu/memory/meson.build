test('shared-objects', executable('test-shared-objects', 'test-shared-objects.c',
  dependencies: [gpumem, cmocka]), suite: 'unit')
test('stored-objects', executable('test-stored-objects', 'test-stored-objects.c',
  dependencies: [gpumem, cmocka]), suite: 'unit')
