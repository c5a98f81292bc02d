apiVersion: v2
name: chrek
description: "Checkpoint and restore of running pods, GPU state included: the agent of Stasis with the values of ChReK"
type: application
version: 0.8.0
appVersion: "0.8.0"
annotations:
  # Where the image of this version is. tools/publish names the registry here and in values.yaml.
  stasis/repository: localhost/stasis-agent
  # Both charts have the same values.schema.json. These values in it belong to the other chart.
  stasis/refused-values: >-
    config.criu config.overlay config.restore.nsRestorePath
    config.restore.restoreReadyTimeoutSeconds daemonset.initContainer
