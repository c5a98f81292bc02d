# Needs the fixture of tests/unit/data/snapshot.
test('image-bit-flips',
  executable('image-bit-flips', 'bit-flips.c', dependencies: snapshot_fixture),
  args: ['1', '1000'], suite: 'image', timeout: 300)
test('image-disk-full',
  executable('image-disk-full', 'disk-full.c', dependencies: snapshot_fixture),
  suite: 'image', timeout: 120)
executable('image-measure', 'measure.c', dependencies: copy, build_by_default: false)
