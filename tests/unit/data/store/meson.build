# Needs the fixture of tests/unit/data/snapshot.
foreach name : ['directory', 'file-systems', 'url']
  test('store-' + name,
    executable('test-store-' + name, 'test-' + name + '.c', dependencies: snapshot_fixture),
    suite: 'unit', timeout: 120)
endforeach
test('store-conformance',
  executable('test-store-conformance', 'test-conformance.c',
    files('../../../lib/store-conformance.c'),
    include_directories: include_directories('../../../lib'),
    dependencies: [snapshot_fixture, slow_store, dependency('threads')]),
  suite: ['unit', 'thread'], timeout: 300)

simulated = []
foreach name : ['artifact_token_new', 'clock_now_usec', 'clock_seconds_since', 'clock_sleep_msec',
  'fd_close_others', 'fd_wait', 'leaf_done', 'leaf_start', 'transfer_channel_free', 'transfer_channel_new',
  'transfer_complete', 'transfer_counters', 'transfer_date', 'transfer_delete_tag', 'transfer_fd',
  'transfer_free', 'transfer_list_objects', 'transfer_list_tags', 'transfer_put_tag', 'transfer_set_grace',
  'transfer_start', 'transfer_submit']
  simulated += '-Wl,--wrap=' + name
endforeach
store_interleavings = executable('test-store-interleavings', 'test-interleavings.c', 'simulated-bucket.c',
  link_args: simulated, dependencies: [snapshot_fixture, dependency('threads')])
test('store-interleavings', store_interleavings, suite: 'unit', timeout: 600)
test('long store-interleavings', store_interleavings, args: ['10000', '101'], suite: 'random', timeout: 3600)
test('store-rewrap', executable('test-store-rewrap', 'test-rewrap.c', 'simulated-bucket.c',
  link_args: simulated, dependencies: [snapshot_fixture, dependency('threads')]), suite: 'unit', timeout: 600)
