foreach name : ['generator', 'select', 'save']
  test('memory-' + name,
    executable('test-' + name, 'test-' + name + '.c',
      dependencies: [basic, proc, snapshot_fixture, memory, jansson]),
    suite: 'unit')
endforeach
test('memory-load',
  executable('test-load', 'test-load.c',
    dependencies: [basic, proc, criu_messages, memory, snapshot_fixture, jansson]),
  suite: 'unit')
