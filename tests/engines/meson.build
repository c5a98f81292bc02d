engine_server = executable('engine-server', 'engine-server.c', dependencies: dl,
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_lundef=false'])
# It is the engine whose name it is started under.
engine_servers = []
foreach name : ['vllm', 'sglang', 'trtllm-serve']
  engine_servers += custom_target('link ' + name, output: name, input: engine_server,
    command: ['ln', '-sf', 'engine-server', '@OUTPUT@'], build_by_default: true)
endforeach

# What is also in suite core runs with sanitizers in `make test`.
core_hooks = 'whole_story or weights_on_disk or mirrored'
foreach name, run : {
  'hooks-selection': ['hooks.py', ['-k', core_hooks], ['engines', 'core']],
  'hooks': ['hooks.py', ['-k', 'not (' + core_hooks + ')'], 'engines'],
  'profiles': ['profiles.py', [], 'engines'],
  'tutorial': ['tutorial.py', [], 'engines'],
}
  test('engines-' + name, python,
    args: [harness, files(run[0]), '--criu', get_option('criu_prefix') / 'criu', run[1]],
    protocol: 'tap', timeout: 600, suite: run[2],
    depends: [snapshotctl, stasis_plugin, fake_cuda, fake_nvml, engine_servers])
endforeach

test('engines-real', python,
  args: [harness, files('real-engines.py'), '--criu', get_option('criu_prefix') / 'criu'],
  protocol: 'tap', timeout: 1800, suite: 'root-long', depends: [snapshotctl, stasis_plugin])

test('engines-hooks-container', python,
  args: [harness, files('hooks-container.py'), '--criu', get_option('criu_prefix') / 'criu'],
  protocol: 'tap', timeout: 600, suite: 'engines',
  depends: [snapshotctl, nsrestore, criu_inside, restore_entrypoint, container_restore, stasis_transfer,
    workload_static])
