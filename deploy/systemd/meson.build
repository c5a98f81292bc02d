# systemd looks below /usr/local/lib, too.
units = get_option('prefix') / 'lib/systemd/system'
foreach name : ['stasis@.service', 'stasis-agent.service', 'stasis-idle@.service',
    'stasis-port@.service', 'stasis-port@.socket', 'stasis-server@.service']
  configure_file(input: name + '.in', output: name, install: true, install_dir: units,
    configuration: {'bindir': get_option('prefix') / get_option('bindir'), 'libexecdir': libexecdir})
endforeach
install_data('on-demand-service', 'workload-service', install_dir: libexecdir, install_mode: 'rwxr-xr-x')
shared_module('proxy-nodelay', 'proxy-nodelay.c', name_prefix: '',
  override_options: ['b_sanitize=none', 'b_coverage=false'], install: true, install_dir: libexecdir)
