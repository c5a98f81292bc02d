foreach name : ['authority', 'free-ids', 'limits', 'mount-label']
  test(name,
    executable('test-' + name, 'test-' + name + '.c', dependencies: [basic, proc, restore, cmocka]),
    suite: 'unit')
endforeach

test('image-reads',
  executable('test-image-reads', 'test-image-reads.c', dependencies: [basic, proc, restore, cmocka],
    link_args: '-Wl,--wrap=file_prefetch_find_trouble'),
  suite: 'unit')
