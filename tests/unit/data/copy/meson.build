foreach name, more : {'compression': [], 'copy': [], 'copy-helper': [], 'copy-pending': 'copy-bench.c',
    'copy-threads': [], 'sha256': []}
  test(name,
    executable('test-' + name, 'test-' + name + '.c', more, dependencies: [snapshot_fixture, seccomp]),
    suite: name.startswith('copy') ? ['unit', 'thread'] : 'unit', timeout: 120)
endforeach
