# Python suites run by this: tests/harness/__init__.py.
harness = [meson.current_source_dir() / 'harness', '--build', meson.project_build_root()]
harness_program = harness + ['--program']
private_criu = get_option('criu_prefix') / 'criu'
# For workloads and what is loaded into them: a sanitizer would look at the test, and not at the product.
uninstrumented = ['b_sanitize=none', 'b_coverage=false', 'b_lundef=false']
# For the 200 programs of units, simulations and fuzz targets: gold takes less than half the time.
quick_link = declare_dependency(link_args: cc.get_supported_link_arguments('-fuse-ld=gold'))
# The code of a unit test runs once, so it is not worth optimizing. The product's libraries are as they are shipped.
cmocka = declare_dependency(dependencies: [cmocka, quick_link], compile_args: ['-O0', '-U_FORTIFY_SOURCE'])

# Folders add their Python suites to this table, by the path of the file without `.py`. Each belongs to the
# meson suite with the name of its folder. All keys are optional:
#   long       true: some of its cases run only in the suite FOLDER-long (harness/tiers.py)
#   only_long  true: all of them do
#   suite      another name in place of FOLDER
#   also       more suites. `make test` runs core with sanitizers, and `make test-long` those of sanitized
#   arguments  it runs its cases itself, without pytest, and takes these
#   leaks      false: it starts the same commands thousands of times, and with AddressSanitizer a third of
#              the time of a short command goes into the search for leaks
#   slow       true: meson starts it first, and gives it more time
suites = {}
# What these suites start. Folders add their own programs.
suite_programs = [snapshotctl, cuda_checkpoint, snapshot_agent, snapshot_operator, stasis_transfer, nsrestore,
  restore_entrypoint, restore_hook, container_restore, criu_inside, stasis_plugin]

subdir('lib')
subdir('unit')
subdir('image')
subdir('fuzz')
subdir('sim')
subdir('cluster')
subdir('cli')
subdir('root')
subdir('engines')
subdir('container')
subdir('cuda')
subdir('stores')
subdir('gpu')
subdir('deploy')
subdir('vm')
subdir('lint')
subdir('harness')

# Through a stamp, because meson puts the libraries that a test depends on into its LD_LIBRARY_PATH, and each suite
# would find the stand-in for the CUDA driver.
programs_built = custom_target('programs of the suites', output: 'programs.stamp', depends: suite_programs,
  command: ['touch', '@OUTPUT@'])
foreach name, row : suites
  file = files(name + '.py')
  command = [harness, file, '--criu', private_criu]
  if 'arguments' in row
    command = [harness_program, file, row['arguments']]
  endif
  suite = row.get('suite', name.split('/')[0])
  options = {
    'depends': programs_built,
    'env': row.get('leaks', true) ? {} : {'SKIP_LEAK_CHECKS': '1'},
    'priority': row.get('slow', false) ? 10 : 0,
    'protocol': 'tap',
    'timeout': row.get('slow', false) ? 1800 : 600,
  }
  if row.get('only_long', false)
    test(name, python, args: command, suite: suite + '-long', kwargs: options)
  elif row.get('long', false)
    test(name, python, args: [command, '--tier', 'default'], suite: [suite, row.get('also', [])], kwargs: options)
    test('long ' + name, python, args: [command, '--tier', 'long'], suite: suite + '-long', kwargs: options)
  else
    test(name, python, args: command, suite: [suite, row.get('also', [])], kwargs: options)
  endif
endforeach

# Long random runs, for `make test-long`: other seeds than the suites have by default, and more of them.
random_runs = {
  'random memory': ['root/random-memory.py', {'RANDOM_MEMORY_SEEDS': '3-40'}],
  'history': ['root/history.py', {'HISTORY_SEEDS': '4-6', 'HISTORY_ROUNDS': '60'}],
  'manifests': ['deploy/random-manifests.py', {'MANIFEST_SEEDS': '101-1500'}],
  'flips': ['root/flips.py', {'STASIS_SEED': '2', 'STASIS_FLIPS': '300'}],
}
foreach name, run : random_runs
  test('long ' + name, python, args: [harness, files(run[0])], env: run[1], suite: 'random', protocol: 'tap',
    timeout: 1800)
endforeach
test('long kill criu', kill_criu, env: {'KILL_CRIU_ROUNDS': '100'}, suite: 'random', protocol: 'tap', timeout: 1800,
  args: [kill_criu_workload, private_criu, '20:60', '10:8', '10:1', '20:8:guard'])
