foreach name : ['id', 'messages', 'node-class', 'origin', 'pod-address']
  test('auto ' + name,
    executable('test-auto-' + name, 'test-' + name + '.c', dependencies: [kube_auto, cmocka]),
    suite: 'unit')
endforeach
