# The first process of containers whose images have nothing of ours: static, no sanitizer.
entrypoint_sources = files('adopted.c', 'cold-start.c', 'control.c', 'debug.c', 'decision.c',
  'gate.c', 'http-probe.c', 'own-probe.c',
  'gpu-library.c', 'launch-job.c', 'self-restore.c', 'json-scan.c', 'settings.c',
  'shell-line.c', 'stale.c', 'without-io-uring.c', '../../base/proc/io-uring.c', '../../base/proc/privileges.c',
  '../../base/basic/child.c', '../../base/basic/client-socket.c', '../../base/basic/clock.c',
  '../../base/basic/file.c', '../../base/basic/log.c', '../../base/basic/text.c')
restore_entrypoint = executable('restore-entrypoint', 'main.c', entrypoint_sources,
  include_directories: source_dir, link_args: ['-static'],
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_pie=false', 'b_lundef=true'],
  install: true, install_dir: libexecdir)
# Loaded by the dynamic loader of other people's images: no C library, and nothing that needs one.
restore_hook = shared_module('restore-hook', 'hook.c', name_prefix: '', include_directories: source_dir,
  c_args: ['-ffreestanding', '-fno-stack-protector'], link_args: ['-nostdlib', '-Wl,--no-undefined'],
  override_options: ['b_sanitize=none', 'b_coverage=false'], install: true, install_dir: libexecdir)
install_man(files('../../../man/restore-entrypoint.1'))
foreach name : ['smart-entrypoint', 'smart-entrypoint.sh']
  install_symlink(name, pointing_to: 'restore-entrypoint', install_dir: libexecdir)
endforeach

container_restore = executable('container-restore', 'container-restore.c',
  include_directories: source_dir,
  dependencies: [archive, basic, jansson, restore],
  install: true, install_dir: libexecdir)

# Only the archive of tools/make-dist has it.
bundle_launcher = executable('bundle-launcher', 'bundle-launcher.c', '../../base/basic/bundle.c',
  '../../base/basic/text.c', include_directories: source_dir, link_args: ['-static'],
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_pie=false', 'b_lundef=true'])
