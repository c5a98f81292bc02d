foreach name, sources : {
  'settings': ['plan/test-settings.c'],
  'auto': ['auto/test-decide.c'],
  'auto-changes': ['auto/test-changes.c'],
  'auto-pod': ['auto/test-pod.c'],
  'checkpoint': ['dynamo/test-checkpoint.c'],
  'components': ['dynamo/test-components.c'],
  'graph': ['dynamo/test-graph.c'],
  'pod-snapshot': ['snapshots/test-pod-snapshot.c', 'snapshots/snapshot-bench.c'],
  'review': ['webhook/test-review.c'],
}
  test('operator-' + name, executable('test-operator-' + name, sources, dependencies: [operator, cmocka]),
    suite: 'unit')
endforeach
