apiVersion: v2
name: raftkv-redis
description: Three nodes of raftkv in the place of Bitnami's chart for Redis or Valkey
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.29.0-0"
