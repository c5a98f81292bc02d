# The profile of counter.py.
port: 8000
ready:
  - http: {path: /state}
    repeat: true
    timeoutSeconds: 180
canary:
  request:
    http: {path: /state}
  equal: [/drawn, /files]
