copy_objects = []
if cc.has_argument('-mprefer-vector-width=256')
  # The hash functions and the codec for floats with wider registers, chosen at run time.
  # Without optimization, their vectors would be in memory, and tests would crawl.
  foreach name, kernels : {
    'avx2': [['floats-wide-decode.c', 'floats-wide-encode.c', 'hash-wide.c', 'sha256-kernel.c'],
      ['-mavx2']],
    'avx512': [['floats-wide-decode.c', 'sha256-kernel.c'],
      ['-mavx512bw', '-mavx512vl', '-mprefer-vector-width=256']],
  }
    copy_objects += static_library('copy-' + name, kernels[0],
      c_args: kernels[1], override_options: 'optimization=2', include_directories: source_dir,
      dependencies: [basic, xxhash.partial_dependency(compile_args: true)])
  endforeach
  copy_arguments = ['-DCOPY_WIDE=1']
else
  copy_arguments = ['-DCOPY_WIDE=0']
endif
copy_lib = static_library('copy',
  'collapse.c', 'compression.c', 'contents.c', 'digest.c', 'engine.c', 'file.c', 'floats.c',
  'floats-portable.c', 'hash.c', 'helper.c',
  'pipeline.c', 'sha256.c', 'sha256-lanes.c', 'state.c', 'thread-pool.c', 'vectors.c', 'zeros.c',
  c_args: copy_arguments,
  include_directories: source_dir,
  link_with: copy_objects,
  dependencies: [basic, crypto, xxhash, lz4, zstd, threads])
copy = declare_dependency(link_with: copy_lib, include_directories: source_dir,
  dependencies: [basic, crypto, xxhash, lz4, zstd, threads])
