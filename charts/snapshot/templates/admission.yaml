{{- /* Pods get what an agent needs, whoever makes them: in the policy `restore` those that name a
     snapshot, in `auto` those with the label. The API server does it by itself: no webhook has to run
     for pods to start. The name of a snapshot may be that of a PodSnapshot, which the API server can't
     look up. So the operator adds the labels, if it is there. */ -}}
{{- $api := include "stasis.policy-api" . -}}
{{- $policies := list -}}
{{- if (.Values.admission).enabled -}}
{{- if not $api -}}
{{- fail "admission.enabled: the cluster has no MutatingAdmissionPolicy (Kubernetes 1.36, or 1.34 with the feature gate of that name); use `snapshotctl shape`" -}}
{{- end -}}
{{- $policies = append $policies "restore" -}}
{{- end -}}
{{- if include "stasis.auto-policy" . -}}
{{- $policies = append $policies "auto" -}}
{{- end -}}
{{- $operatorSelects := and (include "stasis.pod-snapshots" .) .Values.rbac.create -}}
{{- range $policy := $policies }}
{{- $auto := eq $policy "auto" }}
{{- $name := printf "%s-%s-%s" $.Release.Namespace (include "stasis.fullname" $) $policy }}
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "stasis.labels" $ | nindent 4 }}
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
    {{- if $auto }}
    objectSelector:
      matchLabels:
        nvidia.com/snapshot-auto: "true"
    {{- end }}
  matchConditions:
    - name: names-{{ ternary "no" "a" $auto }}-snapshot
      expression: >-
        object.metadata.?annotations['nvidia.com/restore-from'].orValue('') {{ ternary "==" "!=" $auto }} ''
    - name: has-no-other-part
      expression: >-
        !['nvidia.com/snapshot-is-restore-target', 'nvidia.com/snapshot-is-checkpoint-source'
        {{- if $auto }}, 'nvidia.com/chrek-is-restore-target',
        'nvidia.com/chrek-is-checkpoint-source', 'nvidia.com/checkpoint-source'{{ end }}].exists(
        key, key in object.metadata.?labels.orValue({}))
    # Such a pod is already prepared, maybe for several containers.
    - name: selects-no-containers
      expression: >-
        !('nvidia.com/restore-container-map' in object.metadata.?annotations.orValue({}))
  # src/kube/pods/shape.c says what a prepared pod looks like. This is its translation, which
  # tests/cluster/policy.py compares with it.
  variables:
    - name: annotations
      expression: object.metadata.?annotations.orValue({})
    - name: names
      expression: object.spec.containers.map(container, container.name)
    {{- if $auto }}
    # Containers that ask for GPUs or run a known engine.
    - name: workloads
      expression: >-
        object.spec.containers.filter(one, size(one.?resources.?claims.orValue([])) > 0 ||
        one.?resources.?limits.orValue({}).exists(name, name.startsWith('nvidia.com/')) ||
        (one.?command.orValue([]) + one.?args.orValue([])).join(' ').matches(
        r'(^|[\s/;&|("])({{ include "stasis.engine-commands" $ }})(["\s]|$)') ||
        size(one.?command.orValue([])) == 0 &&
        one.?image.orValue('').matches(r'(^|/)({{ include "stasis.engine-images" $ }})([:@][^/]*)?$')).map(one, one.name)
    {{- end }}
    # A name that none has is a failure below.
    - name: place
      expression: >-
        'nvidia.com/snapshot-target-containers' in variables.annotations
        ? variables.names.indexOf(variables.annotations['nvidia.com/snapshot-target-containers'])
        : 'main' in variables.names ? variables.names.indexOf('main')
        {{- if $auto }}
        : size(variables.workloads) > 0 ? variables.names.indexOf(variables.workloads[0])
        : size(variables.names) > 1 && variables.names[0] in ['linkerd-proxy', 'istio-proxy'] ? 1
        {{- end }}
        : 0
    - name: container
      expression: object.spec.containers[variables.place]
    - name: path
      expression: "'/spec/containers/' + string(variables.place)"
    - name: command
      expression: variables.container.?command.orValue([])
    - name: env
      expression: variables.container.?env.orValue([])
    - name: mounts
      expression: variables.container.?volumeMounts.orValue([])
    - name: volumes
      expression: object.spec.?volumes.orValue([])
    - name: inits
      expression: object.spec.?initContainers.orValue([])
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
    {{- if $auto }}
    - name: start
      expression: "variables.waits ? 'entrypoint' : 'inject'"
    {{- else }}
    - name: chosen
      expression: variables.annotations[?'nvidia.com/restore-start'].orValue('inject')
    - name: start
      expression: >-
        variables.waits || variables.chosen == 'entrypoint' ? 'entrypoint'
        : variables.sleeps || variables.chosen == 'asleep' ? 'asleep' : 'inject'
    {{- end }}
    - name: inject
      expression: variables.start == 'inject'
    # The command is that of the image. A placeholder starts with smart-entrypoint; in other images,
    # the dynamic loader hands the command to the entry point.
    - name: own
      expression: variables.start != 'asleep' && size(variables.command) == 0
    # No agent works for a pod whose PodSnapshot is not ready yet, and a placeholder waits for that.
    - name: expectsAgent
      expression: {{ if and $operatorSelects (not $auto) }}variables.inject{{ else }}variables.start != 'asleep'{{ end }}
    - name: entrypoint
      expression: >-
        variables.inject ? '/snapshot-entrypoint/restore-entrypoint' : '/usr/local/bin/restore-entrypoint'
    # Pairs of a name and a value.
    - name: settings
      expression: >-
        [['SNAPSHOT_CONTROL_DIR', '/snapshot-control'], ['DYN_SNAPSHOT_CONTROL_DIR', '/snapshot-control']] +
        (!variables.expectsAgent || variables.env.exists(one, one.name == 'RESTORE_AGENT_TIMEOUT')
        ? [] : [['RESTORE_AGENT_TIMEOUT', '8']]) +
        (variables.own ? [['WAIT_FOR_CHECKPOINT', 'true']] : []) +
        (variables.own && variables.inject ? [['LD_AUDIT', '/snapshot-entrypoint/restore-hook.so']] : [])
    {{- if $auto }}
    # The label leaves a pod alone that is already prepared, or needs one of these names for itself.
    - name: fits
      expression: >-
        object.spec.?os.?name.orValue('linux') == 'linux' &&
        !(object.spec.containers + variables.inits + variables.volumes).exists(
        one, one.name in ['snapshot-entrypoint', 'snapshot-notices']) &&
        variables.volumes.all(one, one.name != 'snapshot-control' || has(one.emptyDir)) &&
        variables.mounts.all(one, !one.mountPath.matches('^/snapshot-(control|entrypoint|notices)(/|$)') ||
        one.mountPath == '/snapshot-control' && one.name == 'snapshot-control' &&
        one.?subPath.orValue('') == variables.container.name) &&
        variables.settings.all(pair, variables.env.all(one, one.name != pair[0] || one.?value.orValue('') == pair[1]))
    {{- end }}
    # These three follow src/kube/pods/init-container.c.
    - name: users
      expression: >-
        [int(variables.container.?securityContext.?runAsUser.orValue(0)),
        int(object.spec.?securityContext.?runAsUser.orValue(0)){{ if not $.Values.openshift.enabled }}, 65534{{ end }}].filter(user, user != 0)
    - name: exclusive
      expression: >-
        [variables.container.?resources.?limits.orValue({})].map(limits,
        'memory' in limits && string(limits[?'cpu'].orValue('')).matches('^[1-9][0-9]{0,5}$') &&
        variables.container.resources.?requests[?'cpu'].orValue(limits['cpu']) == limits['cpu']
        ? int(limits['cpu']) : 0)[0]
    - name: resources
      expression: >-
        ['cpu', 'memory', 'ephemeral-storage'].filter(
        name, name in variables.container.?resources.?limits.orValue({})).map(name, 'limits/' + name) +
        ['cpu', 'memory', 'ephemeral-storage'].filter(
        name, name in variables.container.?resources.?requests.orValue({})).map(name, 'requests/' + name)
    - name: startupCommand
      expression: variables.container[?'startupProbe'][?'exec'][?'command'].orValue([])
    # The program's own. `restore-entrypoint --has-started` does not count: it succeeds when a cold
    # start begins.
    - name: probes
      expression: >-
        (has(variables.container.startupProbe) && !('--has-started' in variables.startupCommand &&
        variables.startupCommand[0].endsWith('/restore-entrypoint')) ? ['startupProbe'] : []) +
        (has(variables.container.livenessProbe) ? ['livenessProbe'] : []) +
        (has(variables.container.readinessProbe) ? ['readinessProbe'] : [])
    - name: hooks
      expression: >-
        {{- if $auto }}
        true
        {{- else }}
        variables.annotations[?'nvidia.com/snapshot-profile'].orValue('') != '' ||
        !(variables.annotations[?'nvidia.com/snapshot-engine'].orValue('') in ['', 'none'])
        {{- end }}
    # Without hooks, the first of the program's probes becomes the startup probe.
    - name: copiesProbe
      expression: "!variables.hooks && size(variables.probes) > 0"
    - name: seconds
      expression: >-
        int(variables.container.?startupProbe.?periodSeconds.orValue(10)) *
        int(variables.container.?startupProbe.?failureThreshold.orValue(3))
    # With hooks, the startup probe is the gate, which runs one of the program's probes itself.
    - name: gated
      expression: variables.hooks && variables.start != 'asleep'
    # An older placeholder has no gate.
    - name: brings
      expression: variables.inject || variables.gated
    - name: hasGate
      expression: >-
        size(variables.startupCommand) > 1 && variables.startupCommand[1] == '--probe' &&
        variables.startupCommand[0].endsWith('/restore-entrypoint')
    # The arguments of --probe for each that it can run: it has no resolver for names of hosts. The
    # kubelet replaces $(NAME) only in commands.
    - name: checks
      expression: >-
        variables.probes.transformMap(i, kind, [variables.container[kind]].map(probe,
        has(probe.exec) ? ['exec'] + probe.exec.command.map(word, string(word))
        : [has(probe.httpGet) ? probe.httpGet : has(probe.tcpSocket) ? probe.tcpSocket : probe.grpc].map(target,
        (!has(probe.grpc) && !target.?host.orValue('').matches('^(localhost|[0-9.]*|.*:.*)$') ? []
        : type(target.port) == string
        ? variables.container.?ports.orValue([]).filter(one, one.?name.orValue('') == target.port).map(
        one, string(one.containerPort)) : [string(target.port)]).map(port,
        (has(probe.httpGet) && target.?scheme.orValue('HTTP') == 'HTTP'
        ? ['http', string(target.?host.orValue('')), port,
        (target.?path.orValue('').startsWith('/') ? '' : '/') + string(target.?path.orValue(''))] +
        target.?httpHeaders.orValue([]).map(one, string(one.name) + ':' + string(one.?value.orValue('')))
        : ['tcp', has(probe.grpc) ? '' : string(target.?host.orValue('')), port]).map(
        word, word.replace('$', '$$')))[?0].orValue([]))[0])[0]).transformMapEntry(
        i, check, size(check) > 0 ? {variables.probes[i]: check} : {})
    - name: checked
      expression: >-
        ['startupProbe', 'readinessProbe', 'livenessProbe'].filter(kind, kind in variables.checks)[?0].orValue('')
    # How long the probe that would restart the container lets it start. Other probes set no limit.
    - name: allowed
      expression: >-
        variables.probes.filter(kind, kind == 'startupProbe' || kind == 'livenessProbe' &&
        kind in variables.checks && variables.checks[kind] == variables.checks[variables.checked]).map(
        kind, int(variables.container[kind].?initialDelaySeconds.orValue(0)) +
        int(variables.container[kind].periodSeconds) * int(variables.container[kind].failureThreshold))[?0].orValue(2147483647)
    - name: startup
      expression: >-
        variables.gated
        ? {'failureThreshold': [variables.allowed + 1800, 2147483647].min(), 'timeoutSeconds':
        variables.checked == '' ? 3 : [int(variables.container[variables.checked].timeoutSeconds) + 2, 2147483647].min()}
        : {'initialDelaySeconds': 0, 'failureThreshold': [[variables.seconds, 1800].max(), 2147483647].min()}
    # If the gate can't run the startup probe as it is, it may open long before the program answers.
    - name: delaysLiveness
      expression: >-
        'startupProbe' in variables.probes && has(variables.container.livenessProbe) &&
        (variables.checked != 'startupProbe' ||
        variables.checks['startupProbe'][0] == 'tcp' && !has(variables.container.startupProbe.tcpSocket)) &&
        int(variables.container.livenessProbe.?initialDelaySeconds.orValue(0)) < variables.allowed
  # One patch, so that a failure leaves the pod as it was.
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          {{- if $auto }}
          !variables.fits ? [] :
          {{- end }}
          ((has(object.metadata.annotations) ? [] : ['/metadata/annotations']) +
          (has(object.metadata.labels) ? [] : ['/metadata/labels'])).map(
            path, JSONPatch{op: 'add', path: path, value: {}}) +
          ((has(object.spec.volumes) ? [] : ['/spec/volumes']) +
          (has(object.spec.initContainers) ? [] : ['/spec/initContainers']) +
          (has(variables.container.env) ? [] : [variables.path + '/env']) +
          (has(variables.container.volumeMounts) ? [] : [variables.path + '/volumeMounts'])).map(
            path, JSONPatch{op: 'add', path: path, value: []}) +
          [JSONPatch{
            op: 'add',
            path: '/metadata/annotations/nvidia.com~1snapshot-target-containers',
            value: variables.container.name
          }
          {{- if not (or $auto $operatorSelects) }}, JSONPatch{
            op: 'add',
            path: '/metadata/labels/nvidia.com~1snapshot-is-restore-target',
            value: 'true'
          }, JSONPatch{
            op: 'add',
            path: '/metadata/labels/nvidia.com~1snapshot-checkpoint-id',
            value: variables.annotations['nvidia.com/restore-from']
          }
          {{- end }}] +
          (['snapshot-control'] + (variables.brings ? ['snapshot-entrypoint'] : [])).filter(
            name, !variables.volumes.exists(one, one.name == name)).map(name, JSONPatch{
            op: 'add',
            path: '/spec/volumes/-',
            value: Object.spec.volumes{name: name, emptyDir: Object.spec.volumes.emptyDir{}}
          }) +
          (variables.mounts.exists(one, one.mountPath == '/snapshot-control') ? [] : [JSONPatch{
            op: 'add',
            path: variables.path + '/volumeMounts/-',
            value: Object.spec.containers.volumeMounts{
              name: 'snapshot-control',
              mountPath: '/snapshot-control',
              subPath: variables.container.name
            }
          }]) +
          (!variables.brings || variables.mounts.exists(one, one.mountPath == '/snapshot-entrypoint') ? [] : [JSONPatch{
            op: 'add',
            path: variables.path + '/volumeMounts/-',
            value: Object.spec.containers.volumeMounts{
              name: 'snapshot-entrypoint',
              mountPath: '/snapshot-entrypoint',
              readOnly: true
            }
          }]) +
          {{- if $auto }}
          [JSONPatch{
            op: 'add',
            path: '/spec/volumes/-',
            value: Object.spec.volumes{name: 'snapshot-notices', downwardAPI: Object.spec.volumes.downwardAPI{
              items: [Object.spec.volumes.downwardAPI.items{
                path: 'agent-wait',
                fieldRef: Object.spec.volumes.downwardAPI.items.fieldRef{
                  fieldPath: "metadata.annotations['nvidia.com/snapshot-auto-agent-wait']"
                }
              }]
            }}
          }, JSONPatch{
            op: 'add',
            path: variables.path + '/volumeMounts/-',
            value: Object.spec.containers.volumeMounts{
              name: 'snapshot-notices',
              mountPath: '/snapshot-notices',
              readOnly: true
            }
          }] +
          {{- end }}
          variables.settings.map(pair, [variables.env.map(one, one.name).lastIndexOf(pair[0])].map(index, JSONPatch{
            op: index < 0 ? 'add' : 'replace',
            path: variables.path + '/env/' + (index < 0 ? '-' : string(index)),
            value: Object.spec.containers.env{name: pair[0], value: pair[1]}
          })[0]) +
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
          (variables.hasGate ? [] : (variables.copiesProbe ? [JSONPatch{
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
                  : variables.gated
                  ? ['/snapshot-entrypoint/restore-entrypoint', '--probe'] +
                    variables.checks[?variables.checked].orValue(['none'])
                  : [variables.entrypoint, '--has-started']
              }
            }
          }]) +
          ['periodSeconds', 'successThreshold'].map(key, JSONPatch{
            op: 'add',
            path: variables.path + '/startupProbe/' + key,
            value: 1
          }) +
          variables.startup.map(key, JSONPatch{
            op: 'add',
            path: variables.path + '/startupProbe/' + key,
            value: variables.startup[key]
          }) +
          variables.probes.filter(probe, !variables.gated || probe == 'readinessProbe').map(probe, JSONPatch{
            op: 'add',
            path: variables.path + '/' + probe + '/initialDelaySeconds',
            value: 0
          }) +
          (variables.gated && variables.delaysLiveness ? [JSONPatch{
            op: 'add',
            path: variables.path + '/livenessProbe/initialDelaySeconds',
            value: [variables.allowed, 2147483647].min()
          }] : [])) +
          (!variables.brings || variables.inits.exists(one, one.name == 'snapshot-entrypoint') ? [] : [JSONPatch{
            op: 'add',
            path: '/spec/initContainers/-',
            value: Object.spec.initContainers{
              name: 'snapshot-entrypoint',
              image: {{ include "stasis.image" $ | quote }},
              imagePullPolicy: 'IfNotPresent',
              command: ['/bin/cp', '/usr/local/libexec/stasis/restore-entrypoint',
                '/usr/local/libexec/stasis/restore-hook.so',
                {{- if $auto }} '/usr/local/libexec/stasis/libstasis-gpumem.so',{{ end }} '/snapshot-entrypoint'],
              env: [Object.spec.initContainers.env{name: 'NVIDIA_VISIBLE_DEVICES', value: 'void'}],
              securityContext: Object.spec.initContainers.securityContext{
                ?runAsUser: variables.users[?0],
                ?runAsNonRoot: variables.users[?0].optMap(user, true),
                allowPrivilegeEscalation: false,
                readOnlyRootFilesystem: true,
                capabilities: Object.spec.initContainers.securityContext.capabilities{drop: ['ALL']},
                ?seccompProfile: {{ if $.Values.openshift.enabled }}variables.container.?securityContext.?seccompProfile{{ else }}optional.of(true){{ end }}.optMap(
                  any, Object.spec.initContainers.securityContext.seccompProfile{type: 'RuntimeDefault'})
              },
              volumeMounts: [Object.spec.initContainers.volumeMounts{
                name: 'snapshot-entrypoint',
                mountPath: '/snapshot-entrypoint'
              }]
            }
          }] + ['', '/limits', '/requests'].map(part, JSONPatch{
            op: 'add',
            path: '/spec/initContainers/' + string(size(variables.inits)) + '/resources' + part,
            value: {}
          }) + variables.resources.map(part, JSONPatch{
            op: 'copy',
            from: variables.path + '/resources/' + part,
            path: '/spec/initContainers/' + string(size(variables.inits)) + '/resources/' + part
          }) + variables.resources.filter(part, variables.exclusive > 0 && part.endsWith('/cpu')).map(part, JSONPatch{
            op: 'replace',
            path: '/spec/initContainers/' + string(size(variables.inits)) + '/resources/' + part,
            value: string(variables.exclusive * 1000 - 1) + 'm'
          }))
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "stasis.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  {{- if $.Values.rbac.namespaceRestricted }}
  matchResources:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ $.Release.Namespace }}
  {{- end }}
{{- end }}
