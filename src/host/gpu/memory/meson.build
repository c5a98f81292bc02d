# Preloaded into workloads: nothing but the C library, and no sanitizers.
gpumem_preload_sources = files('driver-functions.c', 'vault.c',
  '../preload/allocate.c', '../preload/attributes.c', '../preload/captures.c', '../preload/contexts.c',
  '../preload/copies.c', '../preload/descriptors.c',
  '../preload/driver.c', '../preload/enter.S', '../preload/functions.c', '../preload/gate.c', '../preload/groups.c',
  '../preload/handles.c', '../preload/ipc.c', '../preload/memory.c', '../preload/openers.c', '../preload/pools.c',
  '../preload/service.c', '../preload/symbols.c', '../preload/try.c', '../preload/unmovable.c', '../preload/waits.c')
# The way into the driver is written for one architecture (preload/enter.S); elsewhere device memory
# takes the driver's own path.
gpumem_preload = []
gpumem_preload = shared_module('stasis-gpumem', gpumem_preload_sources,
  name_prefix: 'lib',
  include_directories: source_dir, dependencies: [threads, dl],
  gnu_symbol_visibility: 'hidden',
  c_args: ['-include', meson.current_source_dir() / '../preload/older-libc.h'],
  # Where an older glibc has them.
  link_args: ['-Wl,-e,gpumem_try', '-Wl,--no-as-needed', '-l:libpthread.so.0', '-l:libdl.so.2',
    '-Wl,--as-needed'],
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_lundef=false', 'b_lto=false'],
  install: true, install_dir: libexecdir)

gpumem_lib = static_library('gpumem', 'buffer.c', 'client.c', 'direct.c', 'driver-functions.c',
  'fill.c', 'gpu.c', 'load.c',
  'objects.c', 'paths.c', 'pieces.c', 'resend.c', 'save.c', 'shared-objects.c', 'storage.c', 'storage-copy.c',
  'storage-files.c', 'unmovable.c', 'vault.c', 'zeros.c',
  include_directories: source_dir, dependencies: [basic, proc, copy, snapshot, cuda, jansson])
gpumem = declare_dependency(link_with: gpumem_lib, include_directories: source_dir,
  dependencies: [basic, proc, copy, snapshot, cuda])
