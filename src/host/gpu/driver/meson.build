cuda_lib = static_library('cuda',
  'action.c', 'device-map.c', 'device-path.c', 'devices.c', 'driver.c', 'gpu-memory.c',
  'gpu.c', 'huge-pages.c', 'mapped.c', 'nvml.c', 'prefault.c', 'staged.c', 'state.c',
  'thread-mask.c', 'visible.c',
  '../worker/broker.c', '../worker/group.c', '../worker/keeper.c', '../worker/leaf.c', '../worker/leaves.c',
  '../worker/message.c', '../worker/plugin-session.c', '../worker/quiesced.c', '../worker/rendezvous.c',
  include_directories: source_dir, dependencies: [basic, proc, copy])
cuda = declare_dependency(link_with: cuda_lib, include_directories: source_dir,
  dependencies: [basic, proc, copy, dl])
