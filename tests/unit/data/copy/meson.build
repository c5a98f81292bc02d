foreach name, more : {'compression': [], 'copy': [], 'copy-helper': [], 'copy-pending': 'copy-bench.c',
    'copy-threads': [], 'floats': [], 'sha256': []}
  test(name,
    executable('test-' + name, 'test-' + name + '.c', more, dependencies: [snapshot_fixture, seccomp]),
    suite: name.startswith('copy') ? ['unit', 'thread'] : 'unit', timeout: 120)
endforeach

# A compiler may use a register of 512 bits by itself, and one is enough to lower the clock.
objdump = find_program('objdump', required: false)
if (objdump.found() and copy_objects.length() > 0 and get_option('b_sanitize') == 'none'
    and not get_option('b_lto'))
  test('vector-width', find_program('sh'), suite: 'unit',
    args: ['-c', 'test "$("$0" -d "$@" | grep -o "%[yz]mm" | sort -u)" = %ymm',
      objdump.full_path(), copy_objects])
endif
