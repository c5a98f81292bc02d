cli_dependencies = [basic, jansson, cc.find_library('m', required: false), proc, cuda, copy, snapshot,
                    criu, workload, container, capture, restore, suspend, doctor, kube, kube_auto, loop, pods,
                    keys, archive, dependency('zlib')]

cli_lib = static_library('cli',
  'attach.c', 'bug-report.c', 'capture-request.c', 'command.c', 'complete.c', 'complete-names.c', 'completion-script.c',
  'container-choice.c', 'container-engine.c', 'engine-choice.c',
  'exit-status.c', 'help.c', 'inspect-page.c', 'inspect-reads.c', 'inspect-text.c',
  'invocation.c', 'keys-rewrap.c', 'manifest-view.c', 'output.c', 'progress-line.c', 'queued-stream.c', 'program-output.c',
  'launch.c', 'redact.c', 'report.c', 'service.c', 'signals.c',
  'suggest.c', 'value.c',
  'auto/foreground-signals.c', 'auto/gpu-search.c', 'auto/group-probe.c', 'auto/notify.c', 'auto/ready-url.c',
  'auto/attempt.c', 'auto/foreground.c', 'auto/history.c', 'auto/identity.c', 'auto/machine-shm.c',
  'auto/changed-files.c', 'auto/outcome.c', 'auto/restore.c', 'auto/retention.c', 'auto/rights.c',
  'auto/run.c', 'auto/save.c', 'auto/stall.c', 'auto/variables.c', 'auto/watch.c', 'auto/work.c',
  'definitions/checkpoint.c', 'definitions/cluster-pods.c', 'definitions/cluster-snapshots.c',
  'definitions/global.c', 'definitions/keys.c', 'definitions/machine.c', 'definitions/restore.c',
  'definitions/snapshot.c', 'definitions/workload.c',
  'commands/checkpoint.c', 'commands/completion.c', 'commands/delete.c', 'commands/doctor.c',
  'commands/doctor-report.c',
  'commands/explain.c', 'commands/gc.c', 'commands/help.c', 'commands/inspect.c',
  'commands/list.c', 'commands/logs.c', 'commands/manual.c', 'commands/preflight.c',
  'commands/ps.c', 'commands/restore.c', 'commands/run.c', 'commands/setup.c', 'commands/stop.c',
  'commands/suspend.c', 'commands/keys.c',
  'commands/copy.c', 'commands/prefetch.c', 'commands/verify.c',
  'cluster/agents.c', 'cluster/checkpoint.c', 'cluster/cluster.c', 'cluster/restore.c',
  'cluster/coverage.c', 'cluster/doctor-node.c', 'cluster/doctor-report.c',
  'cluster/shape.c', 'cluster/shape-auto.c', 'cluster/start.c', 'cluster/stored.c',
  c_args: ['-DSTASIS_CRIU_PREFIX="' + get_option('criu_prefix') + '"',
           '-DSTASIS_DOCDIR="' + docdir + '"'],
  include_directories: source_dir, dependencies: cli_dependencies)
cli = declare_dependency(link_with: cli_lib, include_directories: source_dir,
  dependencies: cli_dependencies)

# Tests start it thousands of times, and the tables of sanitizers take long to relocate.
quick_start = []
if get_option('b_sanitize') == 'address,undefined' and cc.get_id() == 'gcc'
  quick_start = ['-no-pie', '-static-libasan', '-static-libubsan']
endif
snapshotctl = executable('snapshotctl', 'main.c', dependencies: cli, link_args: quick_start,
  install: true)

# `kubectl snapshot` is this program.
install_symlink('kubectl-snapshot', pointing_to: 'snapshotctl', install_dir: get_option('bindir'))

# The manual's reference comes from the same table as --help does.
manual = custom_target('snapshotctl.1', output: 'snapshotctl.1',
  input: files('../../../man/snapshotctl.1.in'),
  command: [python, files('make-manual.py'), '@INPUT@', '@OUTPUT@', snapshotctl,
    get_option('criu_prefix')],
  install: true, install_dir: get_option('mandir') / 'man1')

completion_directory = get_option('datadir')
foreach shell : [['bash', 'snapshotctl.bash', 'bash-completion/completions'],
                 ['zsh', '_snapshotctl', 'zsh/site-functions'],
                 ['fish', 'snapshotctl.fish', 'fish/vendor_completions.d']]
  custom_target('completion for ' + shell[0], output: shell[1], capture: true,
    command: [snapshotctl, 'completion', shell[0]],
    install: true, install_dir: completion_directory / shell[2])
endforeach

# The manuals of the releases have people put src/cli of the build directory into their PATH.
custom_target('link of the releases', output: 'cli.stamp', capture: true, build_by_default: true,
  command: ['sh', '-c', 'rm -rf "$0" && ln -s programs/snapshotctl "$0"', meson.project_build_root() / 'src/cli'])
