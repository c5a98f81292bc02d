engine_server = executable('engine-server', 'engine-server.c', dependencies: dl,
  override_options: uninstrumented)
# It is the engine whose name it is started under.
engine_servers = []
foreach name : ['vllm', 'sglang', 'trtllm-serve']
  engine_servers += custom_target('link ' + name, output: name, input: engine_server,
    command: ['ln', '-sf', 'engine-server', '@OUTPUT@'], build_by_default: true)
endforeach

differential_server = executable('differential-server', 'differential-servers/server.c',
  dependencies: threads, override_options: uninstrumented)
differential_library = shared_library('fastmath', 'differential-servers/library.c',
  soversion: 1, override_options: uninstrumented)

suite_programs += [engine_servers, differential_server, differential_library]

suites += {
  'engines/auto': {'long': true},
  'engines/auto-caller': {'long': true, 'also': 'sanitized'},
  'engines/auto-connections': {'long': true},
  'engines/auto-files': {'long': true},
  'engines/auto-gpus': {'long': true},
  'engines/auto-notify': {'long': true},
  'engines/auto-ready': {'long': true},
  'engines/auto-plain': {'long': true},
  'engines/auto-user': {'long': true},
  'engines/auto-waits': {'long': true},
  'engines/cuda-builds': {'long': true, 'slow': true},
  'engines/differential': {'long': true, 'slow': true},
  'engines/doctor-report': {},
  'engines/exemptions': {'long': true},
  'engines/guides': {'long': true},
  'engines/health': {'long': true},
  'engines/hooks': {'long': true, 'also': 'sanitized'},
  'engines/hooks-container': {},
  'engines/models': {'long': true},
  'engines/ollama': {'long': true},
  'engines/profiles': {'long': true},
  'engines/reads': {'long': true, 'also': 'sanitized'},
  'engines/real-engines': {'only_long': true, 'slow': true},
  'engines/real-servers': {'only_long': true, 'slow': true},
  'engines/spot': {'long': true},
  'engines/start-record': {'long': true, 'also': 'sanitized'},
  'engines/trace': {'only_long': true},
  'engines/tutorial': {},
}
