foreach name : ['checkpoint', 'components', 'graph', 'pod-snapshot', 'settings']
  test('operator-' + name, executable('test-operator-' + name, 'test-' + name + '.c',
    dependencies: [operator, cmocka]), suite: 'unit')
endforeach
