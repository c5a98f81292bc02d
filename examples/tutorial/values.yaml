# Values of the chart "snapshot": the label, for pods of all namespaces, with snapshots in a bucket.
auto:
  enabled: true
rbac:
  namespaceRestricted: false
storage:
  type: s3
  s3:
    uri: s3://192.168.77.1:9000/snapshots/cluster  # at AWS: s3://BUCKET/PREFIX
    credentialsSecretRef: bucket
  plainHttp: true  # only for the S3 server of the tutorial
