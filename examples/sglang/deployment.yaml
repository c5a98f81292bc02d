# The stock image of SGLang, and one label. The claim "models" has the model.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: qwen
spec:
  replicas: 1
  selector:
    matchLabels:
      app: qwen
  template:
    metadata:
      labels:
        app: qwen
        nvidia.com/snapshot-auto: "true"
    spec:
      containers:
        - name: main
          image: lmsysorg/sglang:v1.0.1
          command: [python3, -m, sglang.launch_server]
          args: [--model-path, /models/Qwen3-0.6B, --host, 0.0.0.0, --enable-memory-saver]
          env:
            - name: SGLANG_ADMIN_API_KEY
              valueFrom:
                secretKeyRef: {name: qwen-admin, key: key}
          ports:
            - {name: http, containerPort: 30000}
          readinessProbe:
            # Not /health, which generates a token and takes a second each time.
            httpGet: {path: /ready, port: http}
            timeoutSeconds: 5
          resources:
            limits: {nvidia.com/gpu: 1}
          volumeMounts:
            - {name: shm, mountPath: /dev/shm}
            - {name: models, mountPath: /models, readOnly: true}
      volumes:
        - name: shm
          emptyDir: {medium: Memory}
        - name: models
          persistentVolumeClaim: {claimName: models, readOnly: true}
---
apiVersion: v1
kind: Service
metadata:
  name: qwen
spec:
  selector:
    app: qwen
  ports:
    - {port: 30000, targetPort: http}
