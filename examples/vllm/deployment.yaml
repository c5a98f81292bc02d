# The stock image of vLLM, and one label. The claim "models" has the model.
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
          image: vllm/vllm-openai:v0.36.0
          command: [vllm, serve, /models/Qwen3-0.6B, --served-model-name, qwen, --enable-sleep-mode]
          # Not for Stasis, but for any rollout that is to lose no request: a deleted pod serves
          # until the nodes send it no more, and then finishes those that it has.
          args: [--shutdown-timeout, "15"]
          lifecycle:
            preStop:
              sleep: {seconds: 10}
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /health, port: http}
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
    - {port: 8000, targetPort: http}
