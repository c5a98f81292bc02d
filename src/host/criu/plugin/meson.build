# Loaded into CRIU, which brings its own C library: nothing but that, and no sanitizers.
stasis_plugin = shared_module('stasis_plugin',
  'channel.c', 'host.c', 'plugin.c', 'thread.c',
  files('../../../base/basic/array.c', '../../../base/basic/ipc.c'),
  name_prefix: '',
  include_directories: source_dir,
  gnu_symbol_visibility: 'hidden',
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_lundef=false'],
  install: true, install_dir: libexecdir / 'criu-plugins')
