transfer_azure_needs = [transfer_bucket, jansson]
transfer_azure_lib = static_library('transfer-azure', 'account.c', 'azure.c', 'identity.c', 'shared-key.c',
  include_directories: source_dir, dependencies: transfer_azure_needs)
transfer_azure = declare_dependency(link_with: transfer_azure_lib, dependencies: transfer_azure_needs)
