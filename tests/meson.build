# Python suites run by this: tests/harness/__init__.py. They can run side by side; meson starts those
# with a priority, which take long, first.
harness = [meson.current_source_dir() / 'harness', '--build', meson.project_build_root()]
harness_program = [meson.current_source_dir() / 'harness', '--program']
# For suites that start the same commands thousands of times. With ASan, a third of the time of a short
# command goes into the search for leaks, which all other suites do.
without_leak_checks = {'SKIP_LEAK_CHECKS': '1'}
subdir('lib')
subdir('unit')
subdir('image')
subdir('fuzz')
subdir('sim')
subdir('cluster')
subdir('cli')
subdir('root')
subdir('container')
subdir('cuda')
subdir('deploy')
subdir('vm')
subdir('lint')
subdir('harness')
