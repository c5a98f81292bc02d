# SPDX-License-Identifier: Apache-2.0
# What is deployed: charts (helm), manifests (kubectl), what the charts tell Prometheus and Grafana
# (promtool), and images (buildah, root).
suite_programs += executable('metrics-page', 'metrics-page.c', dependencies: [agent, basic])

suites += {
  'deploy/archive': {'long': true, 'slow': true},
  'deploy/auto_charts': {},
  'deploy/charts': {},
  'deploy/cloud_charts': {'long': true},
  'deploy/manual_site': {'long': true},
  'deploy/metrics': {},
  'deploy/operator_charts': {},
  'deploy/packages': {'suite': 'packages', 'slow': true},
  'deploy/pictures': {'long': true},
  'deploy/publish': {},
  'deploy/random-manifests': {},
  'deploy/store_charts': {},
}
