kube_auto_dependencies = [basic, jansson, kube, pods, proc]
kube_auto_lib = static_library('kube-auto', 'id.c', 'messages.c', 'pod-address.c',
  include_directories: source_dir, dependencies: kube_auto_dependencies)
kube_auto = declare_dependency(link_with: kube_auto_lib, include_directories: source_dir,
  dependencies: kube_auto_dependencies)
