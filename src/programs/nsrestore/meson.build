# Static, no sanitizer: it has to work whatever the image and the host are like.
static_options = ['b_sanitize=none', 'b_coverage=false', 'b_pie=false', 'b_lundef=true']
nsrestore = executable('nsrestore', 'main.c', 'plan.c', 'proc-mount.c', 'reaper.c', 'target.c',
  '../../base/basic/array.c', '../../base/basic/catalogue.c', '../../base/basic/child.c', '../../base/basic/clock.c',
  '../../base/basic/error.c',
  '../../base/basic/error-json.c', '../../base/basic/error-packet.c', '../../base/basic/fault.c',
  '../../base/basic/file.c', '../../base/basic/ipc.c', '../../base/basic/json-build.c',
  '../../base/basic/mount.c', '../../base/basic/secret.c', '../../base/basic/text.c',
  '../../host/criu/guard.c', '../../host/criu/launch.c', '../../host/criu/repair.c',
  '../../host/criu/inside/core/peek.c', '../../host/criu/inside/core/tracee.c',
  '../../host/criu/inside/guard/undo-log.c', '../../base/proc/ending.c', '../../base/proc/firewall.c',
  '../../base/proc/connection-filter.c', '../../base/proc/file-limit.c', '../../base/proc/mounts.c',
  '../../base/proc/namespaces.c', '../../base/proc/netfilter.c',
  '../../base/proc/parse.c', '../../base/proc/process.c',
  include_directories: source_dir,
  dependencies: dependency('jansson', static: true),
  link_args: ['-static'], override_options: static_options,
  install: true, install_dir: libexecdir)
