{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) -}}
# Helm prints the notes of a dependency only with --render-subchart-notes, and Argo CD never does.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "raftkv.metadata" (list $raftkv (print (include "raftkvRedis.name" .) "-notes") "") | nindent 2 }}
data:
  notes: |
    {{- include "raftkvRedis.notes" . | nindent 4 }}
