foreach name, more : {'bulk': [], 'compression': [], 'copy': [], 'copy-helper': [],
                      'copy-pending': 'copy-bench.c', 'direct-reader': [], 'read-queue': [],
                      'shard-window': []}
  test('image-' + name,
    executable('test-image-' + name, 'test-' + name + '.c', more, dependencies: [snapshot_fixture, seccomp]),
    suite: name.startswith('copy') or name == 'bulk' ? ['unit', 'thread'] : 'unit', timeout: 120)
endforeach
