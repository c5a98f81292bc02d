test('blob-file', executable('test-blob-file', 'test-file.c', dependencies: snapshot_fixture),
  suite: 'unit', timeout: 120)
