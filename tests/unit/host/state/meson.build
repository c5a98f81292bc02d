foreach name : ['file-digests', 'kept-files', 'prefetch-on-fuse',
    'resources', 'shared-memory', 'socket-links', 'socket-options', 'working-set']
  test(name,
    executable('test-' + name, 'test-' + name + '.c',
      dependencies: [basic, proc, state, criu_messages, cmocka]),
    suite: 'unit')
endforeach

test('others-write',
  executable('test-others-write', 'test-others-write.c',
    dependencies: [container_fixture, state, dependency('threads'), cmocka]),
  suite: ['unit', 'thread'], timeout: 120)
