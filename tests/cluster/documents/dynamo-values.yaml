# SPDX-License-Identifier: Apache-2.0
# The values for the operator in the form of the guide to ChReK with Dynamo.
dynamo-operator:
  checkpoint:
    enabled: true
    storage:
      type: pvc
      pvc:
        pvcName: chrek-pvc
        basePath: /checkpoints
      signalHostPath: /var/lib/chrek/signals
