image_fixture_lib = static_library('image-fixture', 'fixture.c',
  dependencies: [image, store, cmocka], include_directories: source_dir)
image_fixture = declare_dependency(link_with: image_fixture_lib,
  include_directories: include_directories('.'), dependencies: [image, store, cmocka])

foreach name, more : {'bulk': [], 'compression': [], 'copy': [], 'copy-helper': [],
                      'copy-pending': 'copy-bench.c', 'direct-reader': [], 'extents': [], 'layout': [],
                      'manifest': [], 'read-queue': [], 'restore-view': [], 'seal': [], 'seal-ahead': [],
                      'shard-window': [], 'verify': [], 'working-directory': []}
  test('image-' + name,
    executable('test-image-' + name, 'test-' + name + '.c', more, dependencies: [image_fixture, seccomp]),
    suite: name.startswith('copy') or name == 'bulk' ? ['unit', 'thread'] : 'unit', timeout: 120)
endforeach
