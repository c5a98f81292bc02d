test('http client', executable('test-http-client', 'test-client.c',
  dependencies: [basic, loop, http, cmocka]), suite: 'unit')
test('http listener', executable('test-http-listener', 'test-listener.c',
  dependencies: [basic, loop, http_listener, cmocka]), suite: 'unit')
