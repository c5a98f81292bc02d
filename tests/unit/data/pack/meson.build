test('pack-packing', executable('test-pack-packing', 'test-packing.c', dependencies: [cmocka, pack]),
  suite: 'unit', timeout: 120)
test('pack-stream', executable('test-pack-stream', 'test-stream.c', dependencies: [cmocka, pack]),
  suite: 'unit', timeout: 120)
test('pack-coder', executable('test-pack-coder', 'test-coder.c', dependencies: [cmocka, pack]),
  suite: 'unit', timeout: 120)
executable('bench-codec', '../../../../bench/codec.c', dependencies: pack)
