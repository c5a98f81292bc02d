test('kube-pieces', executable('test-kube-pieces', 'test-kube-pieces.c',
  dependencies: [basic, kube, cmocka]), suite: 'unit')
test('kube cache', executable('test-kube-cache', 'test-cache.c', dependencies: [kube, cmocka]),
  suite: 'unit')
test('kube credentials', executable('test-kube-credentials', 'test-credentials.c',
  dependencies: [kube, cmocka]), suite: 'unit')
