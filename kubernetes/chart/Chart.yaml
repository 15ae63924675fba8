apiVersion: v2
name: raftkv
description: A key/value store that Raft replicates, for data that must not be lost
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.29.0-0"
# The default images, as in values.yaml. Templates cannot read that file.
annotations:
  server: localhost:5001/servidor:latest
  client: localhost:5001/cliente:latest
