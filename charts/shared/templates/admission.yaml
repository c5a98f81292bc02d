{{- /* Pods that name a snapshot get what an agent needs for restoring it, whoever makes them. The API
     server does it by itself: no webhook has to run for pods to start. The name may be that of a
     PodSnapshot, which the API server can't look up. So the operator adds the labels, if it is there. */ -}}
{{- if (.Values.admission).enabled -}}
{{- $name := printf "%s-%s-restore" .Release.Namespace (include "stasis.fullname" .) -}}
{{- $api := "" -}}
{{- range list "admissionregistration.k8s.io/v1" "admissionregistration.k8s.io/v1beta1" -}}
{{- if and (not $api) ($.Capabilities.APIVersions.Has (printf "%s/MutatingAdmissionPolicy" .)) -}}
{{- $api = . -}}
{{- end -}}
{{- end -}}
{{- $operatorSelects := and (include "stasis.pod-snapshots" .) .Values.rbac.create -}}
{{- if not $api -}}
{{- fail "admission.enabled: the cluster has no MutatingAdmissionPolicy (Kubernetes 1.36, or 1.34 with the feature gate of that name); use `snapshotctl shape`" -}}
{{- end -}}
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "stasis.labels" . | nindent 4 }}
spec:
  # A pod that names a container which it hasn't starts cold.
  failurePolicy: Ignore
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: names-a-snapshot
      expression: >-
        object.metadata.?annotations['nvidia.com/restore-from'].orValue('') != ''
    - name: has-no-other-part
      expression: >-
        !['nvidia.com/snapshot-is-restore-target', 'nvidia.com/snapshot-is-checkpoint-source'].exists(
        key, key in object.metadata.?labels.orValue({}))
    # Such a pod is already prepared, maybe for several containers.
    - name: selects-no-containers
      expression: >-
        !('nvidia.com/restore-container-map' in object.metadata.?annotations.orValue({}))
  variables:
    - name: annotations
      expression: object.metadata.annotations
    - name: names
      expression: object.spec.containers.map(container, container.name)
    # A name that none has is a failure below.
    - name: place
      expression: >-
        'nvidia.com/snapshot-target-containers' in variables.annotations
        ? variables.names.indexOf(variables.annotations['nvidia.com/snapshot-target-containers'])
        : 'main' in variables.names ? variables.names.indexOf('main') : 0
    - name: container
      expression: object.spec.containers[variables.place]
    - name: path
      expression: "'/spec/containers/' + string(variables.place)"
    - name: command
      expression: variables.container.?command.orValue([])
    - name: waits
      expression: >-
        size(variables.command) > 0 &&
        ['/usr/local/bin/restore-entrypoint', '/usr/local/bin/smart-entrypoint',
        '/snapshot-entrypoint/restore-entrypoint'].exists(program, variables.command[0].startsWith(program))
    # Such a container has nothing to start cold.
    - name: sleeps
      expression: >-
        size(variables.command) > 0 && (variables.command + variables.container.?args.orValue([])).join(' ').matches(
        '^([a-z/]*sh -[a-z]+ (exec )?)?([a-z/]*/)?(sleep [a-z0-9]+|tail -f /dev/null)$')
    - name: chosen
      expression: variables.annotations[?'nvidia.com/restore-start'].orValue('inject')
    # As in src/kube/pods/start.c.
    - name: start
      expression: >-
        variables.waits || variables.chosen == 'entrypoint' ? 'entrypoint'
        : variables.sleeps || variables.chosen == 'asleep' ? 'asleep' : 'inject'
    - name: inject
      expression: variables.start == 'inject'
    # The command is that of the image. A placeholder starts with smart-entrypoint; in other images,
    # the dynamic loader hands the command to the entry point.
    - name: own
      expression: variables.start != 'asleep' && size(variables.command) == 0
    # No agent works for a pod whose PodSnapshot is not ready yet, and a placeholder waits for that.
    - name: expectsAgent
      expression: {{ if $operatorSelects }}variables.inject{{ else }}variables.start != 'asleep'{{ end }}
    - name: entrypoint
      expression: >-
        variables.inject ? '/snapshot-entrypoint/restore-entrypoint' : '/usr/local/bin/restore-entrypoint'
    - name: user
      expression: >-
        [int(variables.container.?securityContext.?runAsUser.orValue(0)),
        int(object.spec.?securityContext.?runAsUser.orValue(0)), 65534].filter(user, user != 0)[0]
    # The init container asks for as much as the workload, which changes nothing for the pod.
    - name: resources
      expression: >-
        ['cpu', 'memory', 'ephemeral-storage'].filter(
        name, name in variables.container.?resources.?limits.orValue({})).map(name, 'limits/' + name) +
        ['cpu', 'memory', 'ephemeral-storage'].filter(
        name, name in variables.container.?resources.?requests.orValue({})).map(name, 'requests/' + name)
    # The program's own. The first becomes the startup probe, and the others wait for that one.
    # `restore-entrypoint --has-started` does not count: it succeeds when a cold start begins.
    - name: probes
      expression: >-
        (has(variables.container.startupProbe) &&
        variables.container.startupProbe[?'exec'][?'command'][?0].orValue('') != '/usr/local/bin/restore-entrypoint'
        ? ['startupProbe'] : []) +
        (has(variables.container.livenessProbe) ? ['livenessProbe'] : []) +
        (has(variables.container.readinessProbe) ? ['readinessProbe'] : [])
    - name: startup
      expression: >-
        {'initialDelaySeconds': 0, 'periodSeconds': 1, 'successThreshold': 1, 'failureThreshold': 1800}
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: >-
          Object{
            metadata: Object.metadata{
              {{- if not $operatorSelects }}
              labels: {
                'nvidia.com/snapshot-is-restore-target': 'true',
                'nvidia.com/snapshot-checkpoint-id': string(variables.annotations['nvidia.com/restore-from'])
              },
              {{- end }}
              annotations: {
                'nvidia.com/snapshot-target-containers': string(variables.container.name)
              }
            },
            spec: Object.spec{
              volumes: [Object.spec.volumes{
                name: 'snapshot-control',
                emptyDir: Object.spec.volumes.emptyDir{}
              }] + (variables.inject ? [Object.spec.volumes{
                name: 'snapshot-entrypoint',
                emptyDir: Object.spec.volumes.emptyDir{}
              }] : []),
              containers: [Object.spec.containers{
                name: variables.container.name,
                env: [
                  Object.spec.containers.env{name: 'SNAPSHOT_CONTROL_DIR', value: '/snapshot-control'},
                  Object.spec.containers.env{name: 'DYN_SNAPSHOT_CONTROL_DIR', value: '/snapshot-control'}
                ] + (variables.own ? [
                  Object.spec.containers.env{name: 'WAIT_FOR_CHECKPOINT', value: 'true'}
                ] : []) + (variables.own && variables.inject ? [
                  Object.spec.containers.env{name: 'LD_AUDIT', value: '/snapshot-entrypoint/restore-hook.so'}
                ] : []) + (!variables.expectsAgent || variables.container.?env.orValue([]).exists(
                  variable, variable.name == 'RESTORE_AGENT_TIMEOUT') ? [] : [
                  Object.spec.containers.env{name: 'RESTORE_AGENT_TIMEOUT', value: '8'}
                ]),
                volumeMounts: [Object.spec.containers.volumeMounts{
                  name: 'snapshot-control',
                  mountPath: '/snapshot-control',
                  subPath: variables.container.name
                }] + (variables.inject ? [Object.spec.containers.volumeMounts{
                  name: 'snapshot-entrypoint',
                  mountPath: '/snapshot-entrypoint',
                  readOnly: true
                }] : [])
              }]
            }
          }
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          (variables.own || variables.waits ? [] : [JSONPatch{
            op: 'add',
            path: variables.path + '/command',
            value: variables.start == 'entrypoint' ? [variables.entrypoint] + variables.command
              : variables.inject ? [variables.entrypoint, '--'] + variables.command
              : ['sh', '-c', "complete=/snapshot-control/restore-complete; copy=/snapshot-control/.restored; restored() { [ -e $complete ] || [ -e $copy ]; }; children() { read -r pids </proc/thread-self/children; }; stop() { status=0; restored || exit 0; children; kill $pids; }; trap stop TERM; ! restored || { rm -f $complete $copy; children; [ ! \"$pids\" ] || { : >$copy; echo pid=${pids%% *} >$complete; }; }; while :; do sleep 1 & wait $! 2>&-; wait $! 2>&-; restored || continue; children; [ \"$pids\" ] || break; done; echo The restored program has ended; exit ${status:-1}"] +
              (variables.sleeps ? [] : ['snapshot-waits'] + variables.command)
          }]) +
          (variables.start != 'asleep' || !variables.sleeps || !has(variables.container.args) ? [] : [JSONPatch{
            op: 'remove',
            path: variables.path + '/args'
          }]) +
          (size(variables.probes) > 0 ? [JSONPatch{
            op: 'copy',
            from: variables.path + '/' + variables.probes[0],
            path: variables.path + '/startupProbe'
          }] : [JSONPatch{
            op: 'add',
            path: variables.path + '/startupProbe',
            value: Object.spec.containers.startupProbe{
              exec: Object.spec.containers.startupProbe.exec{
                command: variables.start == 'asleep'
                  ? ['sh', '-c', '[ -e /snapshot-control/restore-complete ] || [ -e /snapshot-control/.restored ]']
                  : [variables.entrypoint, '--has-started']
              }
            }
          }]) +
          variables.startup.map(key, JSONPatch{
            op: 'add',
            path: variables.path + '/startupProbe/' + key,
            value: variables.startup[key]
          }) +
          variables.probes.map(probe, JSONPatch{
            op: 'add',
            path: variables.path + '/' + probe + '/initialDelaySeconds',
            value: 0
          })
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          !object.spec.volumes.exists(volume, volume.name == 'snapshot-entrypoint') ||
          object.spec.?initContainers.orValue([]).exists(one, one.name == 'snapshot-entrypoint') ? [] :
          (has(object.spec.initContainers) ? [] : [JSONPatch{
            op: 'add',
            path: '/spec/initContainers',
            value: []
          }]) + [JSONPatch{
            op: 'add',
            path: '/spec/initContainers/0',
            value: Object.spec.initContainers{
              name: 'snapshot-entrypoint',
              image: {{ include "stasis.image" . | quote }},
              imagePullPolicy: 'IfNotPresent',
              command: ['/bin/cp', '/usr/local/libexec/stasis/restore-entrypoint',
                '/usr/local/libexec/stasis/restore-hook.so', '/snapshot-entrypoint'],
              securityContext: Object.spec.initContainers.securityContext{
                {{- if not .Values.openshift.enabled }}
                runAsUser: variables.user,
                {{- end }}
                runAsNonRoot: true,
                allowPrivilegeEscalation: false,
                readOnlyRootFilesystem: true,
                capabilities: Object.spec.initContainers.securityContext.capabilities{drop: ['ALL']},
                seccompProfile: Object.spec.initContainers.securityContext.seccompProfile{type: 'RuntimeDefault'}
              },
              volumeMounts: [Object.spec.initContainers.volumeMounts{
                name: 'snapshot-entrypoint',
                mountPath: '/snapshot-entrypoint'
              }]
            }
          }] + ['', '/limits', '/requests'].map(part, JSONPatch{
            op: 'add',
            path: '/spec/initContainers/0/resources' + part,
            value: {}
          }) + variables.resources.map(part, JSONPatch{
            op: 'copy',
            from: variables.path + '/resources/' + part,
            path: '/spec/initContainers/0/resources/' + part
          })
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "stasis.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  {{- if .Values.rbac.namespaceRestricted }}
  matchResources:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace }}
  {{- end }}
{{- end }}
