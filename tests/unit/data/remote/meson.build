test('location', executable('test-location', 'test-location.c', dependencies: [location, cmocka]), suite: 'unit')
