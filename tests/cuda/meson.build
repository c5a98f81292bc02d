cuda_workload = executable('cuda-workload', 'cuda-workload.c', dependencies: [dl],
  override_options: uninstrumented)
cuda_owner = executable('cuda-owner', 'owner.c', 'second-path.c', include_directories: source_dir,
  dependencies: [cuda, gpumem])
# Linked with the driver by its name alone, so that they run on the machine's own as well.
cuda_linked = {
  'include_directories': [source_dir, include_directories('../lib/fake-cuda')],
  'link_args': fake_cuda.full_path(),
  'link_depends': fake_cuda,
  'dependencies': [threads, dl],
  'override_options': uninstrumented,
}
cuda_driver_rules = executable('cuda-driver-rules', 'driver-rules.c', 'rules-memory.c', 'rules-sharing.c',
  'rules-pools.c', 'rules-work.c', kwargs: cuda_linked)
cuda_pair_workload = executable('cuda-pair-workload', 'pair-workload.c', kwargs: cuda_linked)
cuda_rank_workload = executable('cuda-rank-workload', 'rank-workload.c', kwargs: cuda_linked)
cuda_socket_rank_workload = executable('cuda-socket-rank-workload', 'socket-rank-workload.c',
  kwargs: cuda_linked)
cuda_direct_workload_linked = executable('cuda-direct-workload-linked', 'direct-workload.c',
  c_args: '-DLINKED', kwargs: cuda_linked)
cuda_direct_workload = executable('cuda-direct-workload', 'direct-workload.c',
  include_directories: cuda_linked['include_directories'], dependencies: [threads, dl],
  override_options: uninstrumented)

cuda_loaded = shared_module('cuda-loaded', 'loaded.c', name_prefix: '',
  kwargs: cuda_linked + {'link_args': [fake_cuda.full_path(), '-Wl,-z,now,-z,relro']})
# Looks up each function at its first call, as programs do that are linked without -z now.
cuda_odd_workload = executable('cuda-odd-workload', 'odd-workload.c',
  kwargs: cuda_linked + {'link_args': [fake_cuda.full_path(), '-Wl,-z,lazy']})

suite_programs += [cuda_direct_workload, cuda_direct_workload_linked, cuda_driver_rules, cuda_loaded,
  cuda_odd_workload, cuda_owner, cuda_pair_workload, cuda_rank_workload, cuda_socket_rank_workload, cuda_workload]

test('cuda-driver-rules', cuda_driver_rules, suite: 'cuda', protocol: 'tap', timeout: 120,
  env: {'LD_LIBRARY_PATH': fake_cuda_directory})

suites += {
  'cuda/capture': {'also': 'sanitized'},
  'cuda/command': {'long': true, 'also': 'sanitized'},
  'cuda/owner': {},
  'cuda/paths': {},
  'cuda/restore': {'also': 'sanitized'},
  'cuda/storage': {'long': true, 'also': 'sanitized'},
}
# Where the preload library is (src/host/gpu/memory/).
suite_programs += gpumem_preload
suites += {
  'cuda/direct': {'long': true, 'slow': true, 'also': 'sanitized'},
  'cuda/direct-faults': {'only_long': true, 'slow': true},
  'cuda/entry-points': {},
  'cuda/flips': {'only_long': true},
  'cuda/gpu-worker': {'long': true},
  'cuda/groups': {'long': true, 'also': 'sanitized'},
  'cuda/library-versions': {},
  'cuda/models': {'long': true},
  'cuda/object-store': {'long': true, 'suite': 'stores'},
  'cuda/pools': {'long': true},
  'cuda/ranks': {'long': true, 'also': 'sanitized'},
  'cuda/slow-store': {'only_long': true},
  'cuda/suspended': {'long': true, 'also': 'sanitized'},
  'cuda/unchanged': {},
  'cuda/upload': {'long': true},
}
