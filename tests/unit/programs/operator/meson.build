foreach name : ['auto', 'checkpoint', 'components', 'graph', 'review', 'settings']
  test('operator-' + name, executable('test-operator-' + name, 'test-' + name + '.c',
    dependencies: [operator, cmocka]), suite: 'unit')
endforeach
test('operator-pod-snapshot', executable('test-operator-pod-snapshot', 'test-pod-snapshot.c', 'snapshot-bench.c',
  dependencies: [operator, cmocka]), suite: 'unit')
