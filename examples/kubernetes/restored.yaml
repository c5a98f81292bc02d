# A pod that goes on where the Job of saved.yaml was saved: same image, its command only sleeps.
apiVersion: v1
kind: Pod
metadata:
  name: served
  labels:
    nvidia.com/snapshot-is-restore-target: "true"
    nvidia.com/snapshot-checkpoint-id: counter
spec:
  terminationGracePeriodSeconds: 2
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: main
      image: busybox:latest
      imagePullPolicy: IfNotPresent
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      command: ["sleep", "infinity"]
      env:
        - name: DYN_SNAPSHOT_CONTROL_DIR
          value: /snapshot-control
      # Ready once it is restored: a container whose restore failed sleeps on.
      readinessProbe:
        exec:
          command: ["cat", "/snapshot-control/restore-complete"]
        periodSeconds: 1
      volumeMounts:
        - name: snapshot-control
          mountPath: /snapshot-control
          subPath: main
  volumes:
    - name: snapshot-control
      emptyDir: {}
