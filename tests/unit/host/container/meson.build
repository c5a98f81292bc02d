container_fixture_lib = static_library('container-fixture', 'fixture.c',
  dependencies: [container, cmocka], include_directories: source_dir)
container_fixture = declare_dependency(link_with: container_fixture_lib,
  include_directories: include_directories('.'), dependencies: [container, cmocka])

foreach name : ['overlay', 'rootfs', 'rootfs-hostile', 'rootfs-mounts', 'rootfs-random', 'rootfs-undo', 'tree']
  test('container-' + name,
    executable('test-container-' + name, 'test-' + name + '.c', dependencies: container_fixture),
    suite: 'unit', timeout: 300)
endforeach

test('container-large-files',
  executable('test-container-large-files', 'test-large-files.c',
    dependencies: [container_fixture, snapshot]),
  suite: ['unit', 'thread'], timeout: 300)

foreach name : ['gate', 'record', 'printable', 'view']
  test(name,
    executable('test-' + name, 'test-' + name + '.c',
      dependencies: [basic, http, container, jansson, cmocka]),
    suite: 'unit')
endforeach
