test('yaml', executable('test-yaml', 'test-yaml.c', dependencies: [yaml_files, cmocka]), suite: 'unit')
test('yaml read', executable('test-yaml-read', 'test-yaml-read.c', dependencies: [yaml_files, cmocka]), suite: 'unit')
