project('stasis', 'c', version: '0.8.0', license: 'Apache-2.0', meson_version: '>=1.0.0',
  default_options: ['c_std=c17', 'warning_level=2', 'optimization=2', 'debug=false',
                    'b_pie=true', 'prefix=/usr/local'])

if host_machine.cpu_family() != 'x86_64'
  error('Stasis builds only for x86-64, and not for ' + host_machine.cpu_family() + '. Its safeguards '
    + 'around CRIU exist for no other processor. Without them, a checkpoint can damage the running program.')
endif

cc = meson.get_compiler('c')
add_project_arguments(
  '-D_GNU_SOURCE',
  '-DSTASIS_VERSION="' + meson.project_version() + get_option('version_suffix') + '"',
  '-DSTASIS_FAULT_INJECTION=' + (get_option('fault_injection') ? '1' : '0'),
  '-fno-strict-overflow', '-fstack-protector-strong',
  language: 'c')
add_project_arguments(cc.get_supported_arguments(
  '-Wformat=2', '-Wshadow', '-Wvla', '-Wundef', '-Wstrict-prototypes', '-Wmissing-prototypes',
  '-Wold-style-definition', '-Wpointer-arith', '-Wwrite-strings', '-Wimplicit-fallthrough',
  '-Werror=implicit-function-declaration', '-Werror=incompatible-pointer-types',
  '-Werror=int-conversion', '-Werror=return-type', '-Werror=discarded-qualifiers',
  '-Wno-missing-field-initializers'), language: 'c')
if get_option('b_sanitize') == 'none' and get_option('optimization') not in ['0', 'g']
  add_project_arguments('-D_FORTIFY_SOURCE=2', language: 'c')
endif
# Lines are enough for backtraces, and save a third of the time to compile. -Ddebug=true adds variables.
if not get_option('debug') and get_option('buildtype') not in ['plain', 'release']
  add_project_arguments('-g1', language: 'c')
endif
add_project_link_arguments('-Wl,-z,relro,-z,now', '-Wl,--gc-sections', language: 'c')
if cc.get_id() == 'clang' # meson gives -pie to static programs, too
  add_project_link_arguments('-Qunused-arguments', language: 'c')
endif

source_dir = include_directories('src')

jansson = dependency('jansson')
protobuf_c = dependency('libprotobuf-c')
xxhash = dependency('libxxhash')
lz4 = dependency('liblz4')
zstd = dependency('libzstd')
uring = dependency('liburing')
seccomp = dependency('libseccomp')
bpf = dependency('libbpf', version: '>=1.1')
# The part of libarchive that reads and writes a tar is small; the shared one brings 15 libraries along,
# which take longer to load than most commands run.
archive = cc.find_library('archive', static: true, required: false)
if not archive.found()
  archive = dependency('libarchive')
endif
yaml = dependency('yaml-0.1')
crypto = dependency('libcrypto')
# Loaded when it is needed (src/base/http/curl-library.c).
curl = dependency('libcurl', version: '>=7.85').partial_dependency(compile_args: true, includes: true)
dl = cc.find_library('dl', required: false)
threads = dependency('threads')
cmocka = dependency('cmocka', required: get_option('tests'))
# The distribution's comes first: it has the packages of tools/install-dependencies.
python = find_program('/usr/bin/python3', 'python3')

libexecdir = get_option('prefix') / get_option('libexecdir') / 'stasis'

# Messages of the catalogue refer to these files.
docdir = get_option('prefix') / get_option('datadir') / 'doc/stasis'
install_data('README.md', 'SECURITY.md', install_dir: docdir)
install_subdir('docs', install_dir: docdir)
foreach example : ['kubernetes', 'llama-swap', 'llama.cpp', 'sglang', 'spot', 'systemd', 'tutorial', 'vllm']
  install_subdir('examples' / example, install_dir: docdir / 'examples', exclude_files: 's3-server')
endforeach

subdir('proto')
# A folder may include only folders above it (tools/check-includes).
subdir('src/base/basic')
subdir('src/base/loop')
subdir('src/base/proc')
subdir('src/base/protocol')
subdir('src/base/http')
subdir('src/base/yaml')
subdir('src/data/copy')
subdir('src/data/format')
subdir('src/data/keys')
subdir('src/data/remote')
subdir('src/data/cache')
subdir('src/data/blob')
subdir('src/data/pack')
subdir('src/data/bulk')
subdir('src/data/model')
subdir('src/data/store')
subdir('src/data/snapshot')
subdir('src/host/records')
subdir('src/host/gpu/driver')
subdir('src/host/gpu/memory')
subdir('src/host/criu')
subdir('src/host/memory')
subdir('src/host/files')
subdir('src/host/container')
subdir('src/host/state')
subdir('src/host/compare')
subdir('src/host/reads')
subdir('src/host/workload')
subdir('src/host/action')
subdir('src/host/engine')
subdir('src/operations/group')
subdir('src/operations/hooks')
subdir('src/operations/capture')
subdir('src/operations/restore')
subdir('src/operations/suspend')
subdir('src/operations/doctor')
subdir('src/kube')
subdir('src/kube/pods')
subdir('src/kube/auto')
subdir('src/programs/cuda-checkpoint')
subdir('src/programs/snapshotctl')
subdir('src/programs/agent')
subdir('src/programs/operator')
subdir('src/programs/entrypoint')
subdir('src/programs/nsrestore')
subdir('src/programs/transfer')
subdir('tools')
subdir('deploy/systemd')
if get_option('tests')
  subdir('tests')
endif
