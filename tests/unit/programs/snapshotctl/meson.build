foreach name : ['complete', 'history', 'invocation', 'outcome', 'output', 'stall', 'suggest',
                'table', 'value', 'view']
  test('cli-' + name, executable('test-cli-' + name, 'test-' + name + '.c',
    dependencies: [cli, cmocka]), suite: 'unit')
endforeach
