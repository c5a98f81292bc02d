subdir('fake-cuda')

# Programs for tests that also know the store slow:// (store-slow.h).
slow_store = declare_dependency(sources: files('store-slow.c'), dependencies: snapshot,
  include_directories: include_directories('.'), link_args: '-Wl,--wrap=store_open')
slow_snapshotctl = executable('slow-snapshotctl', objects: snapshotctl.extract_all_objects(recursive: false),
  dependencies: [cli, slow_store])
slow_snapshot_agent = executable('slow-snapshot-agent', objects: snapshot_agent.extract_all_objects(recursive: false),
  dependencies: [agent, slow_store], link_args: '-Wl,--copy-dt-needed-entries')

transfer_driver = executable('transfer-driver', 'transfer-driver.c', dependencies: transfer)

suite_programs += [fake_cuda, fake_cuda_550, fake_nvml, slow_snapshot_agent, slow_snapshotctl, transfer_driver]
