# Simulations: a virtual clock, a server that is made up, worlds by their seeds.
fake_server = static_library('fake-server', 'fake-server.c', 'fake-server-objects.c', 'worlds.c',
  include_directories: source_dir, dependencies: [basic, kube])
simulated_cluster = declare_dependency(link_with: fake_server, dependencies: [basic, loop, kube, quick_link])

# The last seed that `make test` runs with sanitizers, and the last of the further ones that `make test-long` runs
# without, six times as fast. Then the libraries, and more sources.
simulations = {
  'agent': [10, 300, [agent], ['agent-pods.c', 'fake-executor.c']],
  'auto': [8, 600, [agent, operator],
           ['sim-auto-checks.c', 'sim-auto-nodes.c', 'sim-auto-pods.c', 'fake-executor.c']],
  'controller': [10, 300, [], []],
  'lease': [10, 300, [], []],
  'operator': [3, 100, [operator], []],
  'operator-steps': [1, 2, [operator], []],
  'queue': [300, 3000, [], []],
  'ranks': [50, 1000, [cuda], []],
  'reflector': [100, 3000, [], []],
  'snapshots': [2, 40, [operator], []],
  'two-operators': [10, 40, [operator], []],
  'update': [20, 400, [], []],
}
foreach name, row : simulations
  simulation = executable('sim-' + name, 'sim-' + name + '.c', row[3], dependencies: [row[2], simulated_cluster])
  test('sim-' + name, simulation, args: ['1', row[0].to_string()], suite: 'sim', timeout: 300)
  test('long sim-' + name, simulation, args: [(row[0] + 1).to_string(), (row[1] - row[0]).to_string()],
    suite: 'random', timeout: 1800)
endforeach

# Single cases against the same server.
foreach name, row : {'auto-cases': ['sim-auto-cases.c', operator], 'webhook': ['sim-webhook.c', operator],
                     'auto-images': ['sim-auto-images.c', operator], 'pods': ['test-pods.c', pods]}
  test('sim-' + name, executable('sim-' + name, row[0], dependencies: [row[1], simulated_cluster, cmocka]),
    suite: ['sim', 'unit'], timeout: 120)
endforeach
