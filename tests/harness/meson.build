test('harness', python, args: [harness, files('test-harness.py')], protocol: 'tap', suite: 'lint',
  timeout: 300)
