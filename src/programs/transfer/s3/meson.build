transfer_s3_needs = [transfer_bucket, jansson]
transfer_s3_lib = static_library('transfer-s3',
  'endpoint.c', 'process.c', 'profiles.c', 's3.c', 'scheme.c', 'services.c', 'signature.c', 'sources.c', 'sts.c',
  include_directories: source_dir, dependencies: transfer_s3_needs)
transfer_s3 = declare_dependency(link_with: transfer_s3_lib, dependencies: transfer_s3_needs)
