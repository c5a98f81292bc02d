# Simulations: a virtual clock, a server that is made up, worlds by their seeds. Sanitizers make them six
# times as slow, so they see every fourth world, and the plain build all.
sim_share = get_option('b_sanitize') == 'none' ? 1 : 4
if get_option('b_coverage')
  sim_share = 20
endif
fake_server = static_library('fake-server', 'fake-server.c', 'fake-server-objects.c', include_directories: source_dir,
  dependencies: [basic, kube])
foreach name, seeds : {'reflector': 3000, 'lease': 300, 'queue': 3000, 'update': 400,
                        'controller': 300}
  test('sim-' + name,
    executable('sim-' + name, 'sim-' + name + '.c', 'worlds.c', link_with: fake_server,
      dependencies: [basic, loop, kube]),
    args: ['1', (seeds / sim_share).to_string()], suite: 'sim', timeout: 300)
endforeach

test('sim-ranks',
  executable('sim-ranks', 'sim-ranks.c', 'worlds.c', include_directories: source_dir,
    dependencies: [basic, cuda]),
  args: ['1', (1000 / sim_share).to_string()], suite: 'sim', timeout: 300)

test('sim-agent',
  executable('sim-agent', 'sim-agent.c', 'agent-pods.c', 'fake-executor.c', link_with: fake_server,
    dependencies: [agent, basic, loop, kube]),
  args: ['1', (300 / sim_share).to_string()], suite: 'sim', timeout: 300)

test('sim-operator',
  executable('sim-operator', 'sim-operator.c', 'worlds.c', link_with: fake_server,
    dependencies: [operator, basic, loop, kube]),
  args: ['1', (100 / sim_share).to_string()], suite: 'sim', timeout: 300)

test('sim-two-operators',
  executable('sim-two-operators', 'sim-two-operators.c', 'worlds.c', link_with: fake_server,
    dependencies: [operator, basic, loop, kube]),
  args: ['1', (40 / sim_share).to_string()], suite: 'sim', timeout: 300)

test('sim-snapshots',
  executable('sim-snapshots', 'sim-snapshots.c', 'worlds.c', link_with: fake_server,
    dependencies: [operator, basic, loop, kube]),
  args: ['1', (40 / sim_share).to_string()], suite: 'sim', timeout: 300)

test('sim-operator-steps',
  executable('sim-operator-steps', 'sim-operator-steps.c', 'worlds.c', link_with: fake_server,
    dependencies: [operator, basic, loop, kube]),
  args: ['1', '2'], suite: 'sim', timeout: 300)

sim_auto = executable('sim-auto', 'sim-auto.c', 'sim-auto-checks.c', 'sim-auto-nodes.c', 'sim-auto-pods.c',
  'fake-executor.c', 'worlds.c', link_with: fake_server, dependencies: [agent, operator, basic, loop, kube])
test('sim-auto', sim_auto, args: ['1', (300 / sim_share).to_string()], suite: 'sim', timeout: 300)
test('long sim-auto', sim_auto, args: ['1', '1000'], suite: 'random', timeout: 1800)

test('sim-auto-cases',
  executable('sim-auto-cases', 'sim-auto-cases.c', link_with: fake_server,
    dependencies: [operator, basic, cmocka, loop, kube]),
  suite: ['sim', 'unit'], timeout: 120)

test('sim-webhook',
  executable('sim-webhook', 'sim-webhook.c', link_with: fake_server,
    dependencies: [operator, basic, cmocka, loop, kube]),
  suite: ['sim', 'unit'], timeout: 120)

test('sim-pods',
  executable('sim-pods', 'test-pods.c', link_with: fake_server, dependencies: [basic, cmocka, loop, kube, pods]),
  suite: ['sim', 'unit'], timeout: 120)
