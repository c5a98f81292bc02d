# A Job whose pod is saved as soon as it is warm. The pod of restored.yaml continues from there.
apiVersion: batch/v1
kind: Job
metadata:
  name: warm-up
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        nvidia.com/snapshot-is-checkpoint-source: "true"
        nvidia.com/snapshot-checkpoint-id: counter
    spec:
      restartPolicy: Never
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
          command:
            - sh
            - -c
            - |
              count=0
              while [ $count -lt 30 ]; do           # what takes so long at every start
                count=$((count + 1)); sleep 0.1
              done
              echo "warm, at $count"
              cd /snapshot-control && touch ready-for-snapshot
              until [ -e restore-complete ]; do
                [ ! -e snapshot-complete ] || { echo "saved; this one is done"; exit 0; }
                sleep 0.1
              done
              while true; do                         # what it is for
                count=$((count + 1)); echo "serving, at $count"; sleep 1
              done
          env:
            - name: DYN_SNAPSHOT_CONTROL_DIR
              value: /snapshot-control
          readinessProbe:
            exec:
              command: ["cat", "/snapshot-control/ready-for-snapshot"]
            periodSeconds: 1
          volumeMounts:
            - name: snapshot-control
              mountPath: /snapshot-control
              subPath: main
      volumes:
        - name: snapshot-control
          emptyDir: {}
