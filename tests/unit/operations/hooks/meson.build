foreach name : ['answers', 'idle', 'recover']
  test('hooks-' + name,
    executable('test-hooks-' + name, 'test-' + name + '.c', dependencies: [hooks, cmocka]),
    suite: 'unit')
endforeach
