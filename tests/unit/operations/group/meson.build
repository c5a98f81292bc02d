foreach name : ['connections', 'session']
  test('group-' + name,
    executable('test-group-' + name, 'test-' + name + '.c', dependencies: [group, snapshot_fixture]),
    suite: 'unit', timeout: 300)
endforeach
