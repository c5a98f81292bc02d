# Real clusters (root). README.md says what they need. Whichever suite comes first makes the product's images.
images = ['--images', meson.current_build_dir() / 'images']
clusters = {'stories': ['cluster', images],
            # By name only: it tests a kit for tests, whose programs take over half an hour to compile.
            'gpu_kit': ['gpu-kit', [meson.project_build_root()]],
            # It looks for what is left on the machine, so tools/test runs it alone.
            'smoke': ['bed', []],
            # A few cycles, by name only: it kills at random.
            'torture': ['torture', images + ['--cycles', '6', '--pods', '6', '--program', snapshotctl.full_path()]]}
foreach name : ['one_label', 'object_stores', 'standalone', 'variables', 'eras', 'snapshotctl', 'checkpoints', 'dynamo',
                'real_nodes', 'day_two', 'tutorial', 'sidecars', 'managed_clusters', 'troubleshooting',
                'streamed_images']
  clusters += {name: ['cluster-long', images]}
endforeach
cluster_environment = {'SNAPSHOTCTL': snapshotctl.full_path()}
test('cluster/vllm', python, args: [harness_program, files('one_label.py'), images, 'vllm_rollout', 'vllm_model',
  'vllm_cache'],
  env: cluster_environment, suite: 'engines-long', protocol: 'tap', timeout: 3600)
test('cluster/vllm-azure', python, args: [harness_program, files('one_label.py'), images, 'vllm_azure'],
  env: cluster_environment, suite: 'engines-long', protocol: 'tap', timeout: 3600)
test('cluster/guides', python, args: [harness_program, files('guides.py'), images],
  env: cluster_environment, suite: 'engines-long', protocol: 'tap', timeout: 3600)
test('cluster/dynamo_vllm', python, args: [harness_program, files('dynamo_vllm.py'), images],
  env: cluster_environment, suite: 'engines-long', protocol: 'tap', timeout: 3600)
# Alone: with a third of a processor, the emulated kubelet leaves none for pods.
test('cluster/ordinary_node', python, args: [harness_program, files('ordinary_node.py'), images],
  env: cluster_environment, suite: 'cluster-long', protocol: 'tap', timeout: 7200, is_parallel: false)
foreach name, run : clusters
  test('cluster/' + name, python, args: [harness_program, files(name + '.py'), run[1]],
    env: cluster_environment, suite: run[0], protocol: 'tap', timeout: name == 'stories' ? 4500 : 7200)
endforeach
test('cluster/daemons', python, args: [harness, files('test-daemons.py')], suite: 'lint', protocol: 'tap')
