basic_lib = static_library('basic',
  'array.c', 'bundle.c', 'catalogue.c', 'child.c', 'clock.c', 'error.c', 'error-json.c', 'error-packet.c', 'fault.c',
  'file.c', 'file-kinds.c', 'installation.c', 'interrupt.c', 'ipc.c', 'ipc-document.c', 'json-build.c', 'json-shape.c',
  'leaf.c', 'lock.c', 'log.c', 'mount.c', 'name-list.c', 'quantity.c', 'reporter.c', 'secret.c', 'text.c',
  'text-decode.c', 'child-output.c', 'client-socket.c',
  c_args: ['-DSTASIS_BUILD_DIRECTORY="' + meson.project_build_root() + '"',
           '-DSTASIS_SOURCE_DIRECTORY="' + meson.project_source_root() + '"',
           '-DSTASIS_LIBEXEC_DIRECTORY="' + libexecdir + '"'],
  include_directories: source_dir)
sanitizer_reports = []
if get_option('tests') and get_option('b_sanitize') != 'none'
  sanitizer_reports = static_library('sanitizer-reports',
    meson.project_source_root() / 'tests/lib/sanitizer-reports.c')
endif
basic = declare_dependency(link_with: basic_lib, link_whole: sanitizer_reports,
  include_directories: source_dir)
