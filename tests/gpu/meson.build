# The rest of this folder needs a GPU.
suites += {'gpu/test-plan': {'only_long': true, 'slow': true, 'suite': 'stores'}}
