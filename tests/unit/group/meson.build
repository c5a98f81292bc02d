foreach name : ['connections', 'session']
  test('group-' + name,
    executable('test-group-' + name, 'test-' + name + '.c', dependencies: [group, image_fixture]),
    suite: 'unit', timeout: 300)
endforeach
