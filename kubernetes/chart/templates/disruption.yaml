{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
# A drain may remove one node at a time, because two of three are needed.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "raftkv.metadata" (list . $name $app) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: {{ $app }}
  # A drain may always evict a node that is not ready. Otherwise a pod that never gets ready, for example
  # because of a wrong image, would block the drain of its machine for ever.
  unhealthyPodEvictionPolicy: AlwaysAllow
