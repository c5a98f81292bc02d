# The rest of this folder needs a GPU.
if host_machine.cpu_family() == 'x86_64'
  suites += {'gpu/test-plan': {'only_long': true, 'slow': true, 'suite': 'stores'}}
endif
