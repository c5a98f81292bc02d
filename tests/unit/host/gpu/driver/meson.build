foreach name : ['action', 'device-map', 'devices', 'driver', 'huge-pages', 'prefault', 'thread',
                'worker']
  test('cuda-' + name, executable('test-cuda-' + name, 'test-' + name + '.c',
    include_directories: source_dir, dependencies: [cuda, cmocka]), suite: 'unit',
    depends: [fake_cuda, fake_nvml, fake_cuda_550],
    env: {'FAKE_CUDA': fake_cuda_directory})
endforeach
executable('bench-prefault', '../../../../../bench/prefault.c', dependencies: cuda)
