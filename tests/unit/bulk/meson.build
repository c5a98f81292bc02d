foreach name : ['bulk', 'direct-reader', 'read-queue', 'shard-window']
  test('bulk-' + name,
    executable('test-bulk-' + name, 'test-' + name + '.c', dependencies: [snapshot_fixture, seccomp]),
    suite: name == 'bulk' ? ['unit', 'thread'] : 'unit', timeout: 120)
endforeach
