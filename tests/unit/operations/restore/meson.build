foreach name : ['authority', 'free-ids', 'limits', 'mount-label']
  test(name,
    executable('test-' + name, 'test-' + name + '.c', dependencies: [basic, proc, restore, cmocka]),
    suite: 'unit')
endforeach
