# libbpf needs the types that -g adds. The kernel's headers for this machine also do for BPF, and v2 has
# the instructions of Linux 5.9.
trace_bpf = custom_target('trace.bpf.o', input: 'trace.bpf.c', output: 'trace.bpf.o', depfile: 'trace.bpf.d',
  command: [find_program('clang'), '--target=bpf', '-mcpu=v2', '-std=gnu17', '-ffreestanding', '-O2', '-g',
    '-Wall', '-Wextra', '-Wno-missing-field-initializers', get_option('werror') ? ['-Werror'] : [],
    '-fdebug-compilation-dir=.', '-I', meson.project_source_root() / 'src',
    '-fdebug-prefix-map=' + meson.project_source_root() + '=.',
    '-idirafter', bpf.get_variable('includedir'),
    '-idirafter', '/usr/include' / run_command(cc.cmd_array(), '-print-multiarch', check: false).stdout().strip(),
    '-MD', '-MF', '@DEPFILE@', '-c', '@INPUT@', '-o', '@OUTPUT@'])
trace_object = custom_target('trace-object.c', input: trace_bpf, output: 'trace-object.c',
  command: [python, files('embed-object.py'), '@INPUT@', '@OUTPUT@'])
# libbpf loads zlib. The linker then wants it named for the unused parts of the static libarchive, too.
reads_lib = static_library('reads', 'lookups.c',
  'marks.c', 'names.c', 'record.c', 'recorder.c', 'rules.c', 'start-list.c', 'start-record.c',
  'temporary-uses.c', 'trace.c', 'trace-events.c', trace_object,
  include_directories: source_dir, dependencies: [basic, proc, copy, snapshot, compare, jansson, bpf,
    dependency('zlib')])
reads = declare_dependency(link_with: reads_lib, include_directories: source_dir,
  dependencies: [basic, proc, copy, snapshot, compare, jansson])
