{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
# Drains may evict one of up to four nodes, and two of five to seven, because Kubernetes rounds up. Unlike a
# number, a percentage still protects the majority after `kubectl scale`.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "raftkv.metadata" (list . $name $app) | nindent 2 }}
spec:
  maxUnavailable: 25%
  selector:
    matchLabels:
      app: {{ $app }}
  # A drain may always evict a node that is not ready. Otherwise a pod that never gets ready, for example
  # because of a wrong image, would block the drain of its machine for ever.
  unhealthyPodEvictionPolicy: AlwaysAllow
