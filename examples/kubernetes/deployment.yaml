# A server that knows nothing of snapshots: it warms up for three seconds, then it counts.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 1
  selector:
    matchLabels:
      app: web
  template:
    metadata:
      labels:
        app: web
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
          command:
            - sh
            - -c
            - |
              count=0
              while [ $count -lt 30 ]; do
                count=$((count + 1)); sleep 0.1
              done
              echo "warm, at $count" | tee /tmp/warm
              while true; do
                count=$((count + 1)); echo "serving, at $count"; sleep 1
              done
          readinessProbe:
            exec:
              command: ["test", "-e", "/tmp/warm"]
            periodSeconds: 1
