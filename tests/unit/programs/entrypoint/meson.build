test('entrypoint',
  executable('test-entrypoint', 'test-entrypoint.c',
    files('../../../../src/programs/entrypoint/adopted.c', '../../../../src/programs/entrypoint/control.c',
          '../../../../src/programs/entrypoint/decision.c', '../../../../src/programs/entrypoint/json-scan.c',
          '../../../../src/base/proc/privileges.c', '../../../../src/programs/entrypoint/settings.c',
          '../../../../src/programs/entrypoint/shell-line.c', '../../../../src/programs/entrypoint/stale.c'),
    dependencies: [basic, cmocka]),
  suite: 'unit')

test('entrypoint own probe',
  executable('test-own-probe', 'test-own-probe.c',
    files('../../../../src/programs/entrypoint/http-probe.c', '../../../../src/programs/entrypoint/own-probe.c'),
    dependencies: [basic, cmocka]),
  suite: 'unit')
