test('hook-action', executable('test-hook-action', 'test-action.c', dependencies: [hook, cmocka]),
  suite: 'unit')

hook_driver = executable('hook-actions-driver', '../../../root/hook-actions-driver.c', dependencies: hook)
test('hook-actions', python, args: [harness, files('../../../root/hook-actions.py')],
  depends: [hook_driver, snapshotctl], suite: 'root', protocol: 'tap', timeout: 600)
test('hook-actions-containers', python, args: [harness, files('../../../root/hook-actions-containers.py')],
  depends: [snapshotctl, nsrestore, criu_inside, restore_entrypoint, container_restore, stasis_transfer],
  suite: 'container', protocol: 'tap', timeout: 600)
