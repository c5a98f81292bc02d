suspend_lib = static_library('suspend', 'address-space.c', 'resume.c', 'space.c', 'subject.c', 'suspend.c',
  include_directories: source_dir, dependencies: [basic, proc, cuda, gpumem, snapshot, records, capture, restore,
  jansson])
suspend = declare_dependency(link_with: suspend_lib, include_directories: source_dir,
  dependencies: [basic, proc, cuda, gpumem, snapshot, records, capture, restore, jansson])
