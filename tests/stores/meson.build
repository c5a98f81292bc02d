# Real S3 servers and a registry, which tools/fetch-test-runtimes gets. What is also in suite core runs with
# sanitizers in `make test`, and suite stores-long runs only in `make test-long`.
stores_criu = ['--criu', get_option('criu_prefix') / 'criu']

test('link', python, args: [harness, files('test-link.py')], protocol: 'tap', suite: 'stores', timeout: 600)
test('tls', python, args: [harness, files('test-tls.py')], protocol: 'tap', suite: 'stores', timeout: 600)
foreach name : ['s3', 's3-credentials']
  test(name, python, args: [harness, files('test-' + name + '.py')], protocol: 'tap', suite: ['stores', 'core'],
    timeout: 600)
endforeach

store_conformance = executable('store-conformance', 'conformance.c', '../lib/store-conformance.c',
  include_directories: include_directories('../lib'), dependencies: [snapshot_fixture, dependency('threads')])

test('stores-outage', python, args: [harness, files('test-outage.py')], protocol: 'tap', suite: 'stores',
  depends: [snapshotctl, stasis_transfer, executable('read-named', 'read-named.c', dependencies: snapshot_fixture)],
  timeout: 900)
test('copy', python, args: [harness, files('test-copy.py')], depends: [snapshotctl, stasis_transfer],
  protocol: 'tap', suite: 'stores', timeout: 900)
test('upload', python, args: [harness, files('test-upload.py'), stores_criu],
  depends: [snapshotctl, stasis_transfer], protocol: 'tap', suite: 'stores', timeout: 900)
test('stores-keys', python, args: [harness, files('test-keys.py'), stores_criu],
  depends: [snapshotctl, stasis_transfer], protocol: 'tap', suite: 'stores', timeout: 600)
test('stores-rotation', python, args: [harness, files('test-rotation.py')],
  depends: [snapshotctl, stasis_transfer], protocol: 'tap', suite: 'stores', timeout: 600)
test('stores-folder', python, args: [harness, files('test-folder.py'), stores_criu],
  depends: [snapshotctl, stasis_transfer], protocol: 'tap', suite: 'stores', timeout: 600)
test('stores-sharing', python, args: [harness, files('test-sharing.py'), stores_criu],
  depends: [snapshotctl, stasis_transfer], protocol: 'tap', suite: 'stores', timeout: 600)
foreach name : ['registry', 'registry-logins', 'registry-snapshots', 'doctor']
  test('stores-' + name, python, args: [harness, files('test-' + name + '.py')], protocol: 'tap', suite: 'stores',
    timeout: 600)
endforeach
foreach name, run : {'': ['directly or (faults and minio)', 'stores'], 'long ': ['faults and not minio', 'stores-long']}
  test(name + 'conformance', python, args: [harness, files('test-conformance.py'), '-k', run[0]], protocol: 'tap',
    depends: store_conformance, suite: run[1], timeout: 1800)
endforeach
foreach name, run : {'': ['not renews', 'stores'], 'long ': ['renews', 'stores-long']}
  test(name + 'versions', python, args: [harness, files('test-versions.py'), stores_criu, '-k', run[0]],
    protocol: 'tap', suite: run[1], timeout: 900)
endforeach

test('store-restores', python, args: [harness, files('test-restore.py'), stores_criu], protocol: 'tap',
  suite: 'stores', timeout: 900)

# SeaweedFS differs from MinIO in its answers, but not in what a network can do to them.
core_selection = '(life or at_random) and not seaweedfs'
end_to_end = {
  'selection': [['everyday', 'faults'], core_selection, ['stores', 'core']],
  'everyday': [['everyday'], 'not (' + core_selection + ')', 'stores'],
  'faults with minio': [['faults'], 'minio and not at_random', 'stores'],
  'faults with a registry': [['faults'], 'registry and not at_random', 'stores-long'],
  'faults with seaweedfs': [['faults'], 'seaweedfs', 'stores-long'],
}
foreach name, run : end_to_end
  suite_files = []
  foreach file : run[0]
    suite_files += files('test-' + file + '.py')
  endforeach
  test('stores, ' + name, python, args: [harness, suite_files, stores_criu, '-k', run[1]],
    depends: [snapshotctl, stasis_transfer], protocol: 'tap', suite: run[2], priority: 20, timeout: 1200)
endforeach
