# A pod that shows what is on a claim with snapshots, where no agent mounts it (storage.accessMode
# podMount): kubectl exec store -- snapshotctl list
apiVersion: v1
kind: Pod
metadata:
  name: store
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: store
      image: localhost/stasis-agent:0.8.0
      command: ["sleep", "infinity"]
      env:
        - name: STASIS_STORE
          value: /checkpoints
      volumeMounts:
        - name: checkpoints
          mountPath: /checkpoints
  volumes:
    - name: checkpoints
      persistentVolumeClaim:
        claimName: snapshot-pvc
