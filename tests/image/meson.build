# Needs the fixture of tests/unit/data/snapshot.
bit_flips = executable('image-bit-flips', 'bit-flips.c', dependencies: snapshot_fixture)
test('image-bit-flips', bit_flips, args: ['1', '300'], suite: 'image', timeout: 300)
test('long image-bit-flips', bit_flips, args: ['2', '3000'], suite: 'random', timeout: 1800)
test('image-disk-full',
  executable('image-disk-full', 'disk-full.c', dependencies: snapshot_fixture),
  suite: 'image', timeout: 120)
executable('image-measure', 'measure.c', dependencies: copy, build_by_default: false)
