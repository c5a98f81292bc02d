# Real S3 servers and a registry, which tools/fetch-test-runtimes gets.
suite_programs += [
  executable('store-conformance', 'conformance.c', '../lib/store-conformance.c',
    include_directories: include_directories('../lib'), dependencies: [snapshot_fixture, threads]),
  executable('read-named', 'read-named.c', dependencies: snapshot_fixture),
]

suites += {
  'stores/test-conformance': {'long': true, 'slow': true},
  'stores/test-copy': {'long': true, 'also': 'sanitized'},
  'stores/test-doctor': {},
  'stores/test-everyday': {'long': true, 'also': 'core'},
  'stores/test-faults': {'long': true, 'slow': true, 'also': 'sanitized'},
  'stores/test-folder': {'long': true},
  'stores/test-keys': {'also': 'sanitized'},
  'stores/test-link': {},
  'stores/test-outage': {'long': true},
  'stores/test-registry': {'also': 'sanitized'},
  'stores/test-registry-logins': {'also': 'sanitized'},
  'stores/test-registry-snapshots': {},
  'stores/test-restore': {'long': true, 'also': 'sanitized'},
  'stores/test-rotation': {'long': true, 'also': 'sanitized'},
  'stores/test-s3': {'long': true, 'also': 'core'},
  'stores/test-s3-credentials': {'also': 'core'},
  'stores/test-sharing': {'long': true, 'also': 'sanitized'},
  'stores/test-tls': {},
  'stores/test-upload': {'long': true},
  'stores/test-versions': {'long': true, 'also': 'sanitized'},
}
