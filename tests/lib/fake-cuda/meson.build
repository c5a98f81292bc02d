# Stand-ins for NVIDIA's libraries. They are loaded into processes that CRIU saves and into ones with
# and without sanitizers, so they have none themselves.
fake_cuda_options = ['b_sanitize=none', 'b_coverage=false', 'b_lundef=false']
fake_cuda_sources = files('allocation.c', 'checkpointer.c', 'config.c', 'context.c', 'copy.c', 'device.c',
  'driver.c', 'functions.c', 'kernel.c', 'machine-code.c', 'memory.c', 'multicast.c', 'newer.c',
  'per-thread.c', 'pointer.c', 'pool.c', 'storage.c', 'stream.c', 'virtual-memory.c')
# As with the real one, no preloaded library comes between its own functions.
fake_cuda_link = '-Wl,-Bsymbolic'

fake_cuda = shared_library('cuda', fake_cuda_sources, soversion: '1', version: '1',
  include_directories: source_dir, dependencies: [threads, dl],
  link_args: fake_cuda_link, override_options: fake_cuda_options)
fake_nvml = shared_library('nvidia-ml', 'config.c', 'nvml.c', soversion: '1', version: '1',
  include_directories: source_dir, override_options: fake_cuda_options)
# A driver of before the checkpoint interface.
fake_cuda_550 = shared_library('cuda-550', fake_cuda_sources,
  c_args: '-DFAKE_CUDA_VERSION=12040',
  include_directories: source_dir, dependencies: [threads, dl],
  link_args: fake_cuda_link, override_options: fake_cuda_options)
fake_cuda_directory = meson.current_build_dir()
