test('hook-action', executable('test-hook-action', 'test-action.c', dependencies: [hook, cmocka]),
  suite: 'unit')

hook_driver = executable('hook-actions-driver', '../../../root/hook-actions-driver.c', dependencies: hook)
suite_programs += hook_driver
