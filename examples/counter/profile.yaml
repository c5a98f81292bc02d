# SPDX-License-Identifier: Apache-2.0
# For `snapshotctl run --auto --profile`: when the server is ready, and what a copy has to answer.
port: {flags: [--port], default: 8000}
ready:
  - http: {path: /factor/97}
canary:
  request:
    http: {path: /factor/360360}
  equal: [/factors]
