test('basic', executable('test-basic', 'test-basic.c', dependencies: [basic, jansson, cmocka]),
  suite: 'unit')
test('child', executable('test-child', 'test-child.c', dependencies: [basic, cmocka]), suite: 'unit')
test('log', executable('test-log', 'test-log.c', dependencies: [basic, jansson, cmocka]),
  suite: 'unit')
test('json-build', executable('test-json-build', 'test-json-build.c',
  dependencies: [basic, jansson, cmocka]), suite: 'unit')
test('secret', executable('test-secret', 'test-secret.c', dependencies: [basic, cmocka]),
  suite: 'unit')
test('file', executable('test-file', 'test-file.c', dependencies: [basic, cmocka]), suite: 'unit')
test('client-socket', executable('test-client-socket', 'test-client-socket.c',
  dependencies: [basic, cmocka]), suite: 'unit')
