# Static, no sanitizer: it has to work whatever the image and the host are like.
static_options = ['b_sanitize=none', 'b_coverage=false', 'b_pie=false', 'b_lundef=true']
nsrestore = executable('nsrestore', 'main.c', 'plan.c', 'proc-mount.c', 'reaper.c', 'target.c',
  '../basic/array.c', '../basic/catalogue.c', '../basic/child.c', '../basic/clock.c', '../basic/error.c',
  '../basic/error-json.c', '../basic/error-packet.c', '../basic/fault.c', '../basic/file.c', '../basic/ipc.c', '../basic/json-build.c',
  '../basic/mount.c', '../basic/secret.c', '../basic/text.c',
  '../criu/guard.c', '../criu/launch.c', '../criu/repair.c', '../criu/inside/core/tracee.c',
  '../criu/inside/guard/undo-log.c', '../proc/ending.c', '../proc/firewall.c', '../proc/mounts.c',
  '../proc/namespaces.c', '../proc/parse.c', '../proc/process.c',
  include_directories: source_dir,
  dependencies: dependency('jansson', static: true),
  link_args: ['-static'], override_options: static_options,
  install: true, install_dir: libexecdir)
