foreach name : ['lookup', 'tensor-table']
  test('model-' + name,
    executable('test-model-' + name, 'test-' + name + '.c', dependencies: snapshot_fixture),
    suite: 'unit')
endforeach
