doctor_lib = static_library('doctor',
  'criu.c', 'file-events.c', 'finding.c', 'gpu.c', 'kernel.c', 'machine.c', 'memory.c', 'object-store.c',
  'port-gate.c', 'probe.c', 'probe-reads.c', 'probe-writes.c', 'rights.c', 'small-file.c', 'storage.c', 'trial.c',
  include_directories: source_dir, dependencies: [basic, proc, cuda, criu, store, workload])
doctor = declare_dependency(link_with: doctor_lib, include_directories: source_dir,
  dependencies: [basic, proc, cuda, criu, store, workload])
