foreach name : ['confine', 'decide', 'journal', 'mapped-volumes', 'memory', 'order',
                'pod-events', 'pod-order', 'prefetch', 'protocol', 'restore-context',
                'restore-request', 'runtime-restart', 'settings', 'slots', 'target', 'web']
  test('agent ' + name,
    executable('test-agent-' + name, 'test-' + name + '.c', dependencies: [agent, cmocka]),
    suite: 'unit')
endforeach

test('agent step',
  executable('test-agent-step', 'test-step.c', 'step-rows.c', dependencies: [agent, cmocka]),
  suite: 'unit', timeout: 120)

test('agent auto',
  executable('test-agent-auto', 'test-auto.c', 'step-rows.c', dependencies: [agent, cmocka]),
  suite: 'unit')
