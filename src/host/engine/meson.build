built_in_profiles = custom_target('built-in profiles', output: 'built-in-profiles.c',
  depfile: 'built-in-profiles.d', command: [python, files('embed-profiles.py'), '@OUTPUT@', '@DEPFILE@'])
engine_lib = static_library('engine', 'client-port.c', 'command-line.c', 'config-file.c', 'hub-port.c', 'model-paths.c',
  'profile.c', 'profile-check.c', 'profile-spelling.c', 'recipe.c', 'unsupported.c', built_in_profiles,
  include_directories: source_dir, dependencies: [basic, hook, jansson, yaml_files])
engine = declare_dependency(link_with: engine_lib, include_directories: source_dir,
  dependencies: [basic, hook, jansson, yaml_files])
