# Runs among the files of workloads, so: static, no sanitizer. command.c includes its bytes.
hook_runner = executable('hook-runner', 'runner.c', include_directories: source_dir,
  c_args: '-fno-sanitize=all', link_args: ['-static', '-s'],
  override_options: ['b_sanitize=none', 'b_coverage=false', 'b_pie=false', 'b_lundef=true'])
# The checksum changes the header whenever the runner changes.
hook_runner_path = custom_target('runner-path', input: hook_runner, output: 'runner-path.h', capture: true,
  command: ['sh', '-c', 'echo "#define RUNNER_PATH $1$2$1 /* $(cksum <"$2") */"', 'sh', '"', '@INPUT@'])

hook_lib = static_library('hook',
  'action.c', 'address.c', 'attempt.c', 'command.c', 'confinement.c', 'connections.c', 'enter.c', 'file.c',
  'file-read.c', 'form.c', 'key.c', 'request.c', 'settings.c', hook_runner_path,
  include_directories: source_dir, dependencies: [basic, proc, http, jansson])
hook = declare_dependency(link_with: hook_lib, include_directories: source_dir,
  dependencies: [basic, proc, http, jansson])
