# nsrestore has no library, so each test compiles the file that it is about.
foreach name : ['plan', 'reaper']
  test('nsrestore-' + name,
    executable('test-nsrestore-' + name, 'test-' + name + '.c', '../../../../src/programs/nsrestore' / name + '.c',
      dependencies: [basic, jansson, cmocka]),
    suite: 'unit')
endforeach
