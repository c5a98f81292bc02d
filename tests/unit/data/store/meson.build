# Needs the fixture of tests/unit/data/snapshot.
foreach name : ['directory', 'file-systems', 'url']
  test('store-' + name,
    executable('test-store-' + name, 'test-' + name + '.c', dependencies: snapshot_fixture),
    suite: 'unit', timeout: 120)
endforeach
test('store-conformance',
  executable('test-store-conformance', 'test-conformance.c',
    files('../../../lib/store-conformance.c', '../../../lib/store-memory.c'),
    include_directories: include_directories('../../../lib'),
    dependencies: [snapshot_fixture, slow_store, dependency('threads')]),
  suite: ['unit', 'thread'], timeout: 300)
