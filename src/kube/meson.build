kube_lib = static_library('kube', 'controller/cache.c', 'client/call.c', 'client/client.c', 'client/config.c',
  'client/config-find.c', 'controller/controller.c', 'client/credential-plugin.c', 'client/errors.c',
  'controller/events.c', 'controller/hash.c', 'client/kubeconfig.c', 'controller/lease.c', 'client/object.c',
  'client/patch.c', 'client/program.c', 'controller/queue.c', 'controller/reflector.c', 'controller/reported.c',
  'client/settings-file.c', 'client/update.c', 'controller/watch-event.c',
  include_directories: source_dir, dependencies: [basic, loop, http, jansson, xxhash, yaml_files])
kube = declare_dependency(link_with: kube_lib, include_directories: source_dir,
  dependencies: [basic, loop, http, jansson, xxhash, yaml_files])
