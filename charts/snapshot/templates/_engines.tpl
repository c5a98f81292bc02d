{{/* tools/chart-engines writes this file from src/host/engine/profiles/. */}}

{{- define "stasis.engine-commands" -}}
dynamo\.sglang|dynamo\.sglang\.main|dynamo\.trtllm|dynamo\.trtllm\.main|dynamo\.vllm|dynamo\.vllm\.main|llama-server|sglang\s+serve|sglang\.launch_server|trtllm-serve\s+serve|trtllm-serve|tensorrt_llm\.commands\.serve\s+serve|tensorrt_llm\.commands\.serve|vllm\s+serve|vllm\.entrypoints\.cli\.main\s+serve|vllm\.entrypoints\.openai\.api_server|vllm\.entrypoints\.launchers\.api_server\.entry|vllm-nonroot-entrypoint\.sh
{{- end }}

{{- define "stasis.engine-images" -}}
llama\.cpp|vllm|vllm-openai[^/]*
{{- end }}
