# A stock vLLM on one GPU. It knows nothing of snapshots. The claim "models" has the model.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: llm
spec:
  replicas: 1
  selector:
    matchLabels:
      app: llm
  template:
    metadata:
      labels:
        app: llm
    spec:
      containers:
        - name: main
          image: vllm/vllm-openai:v0.36.0
          command: [vllm, serve, /models/Qwen3-0.6B, --enable-sleep-mode]
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 1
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
