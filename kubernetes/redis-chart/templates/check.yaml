{{- /* A dry run of the takeover, beside the running Redis. docs/guides/swap-the-chart.md creates this pod alone. */}}
{{- if .Values.takeover.check }}
{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) }}
{{- $name := print (include "raftkv.name" $raftkv) "-check" }}
apiVersion: v1
kind: Pod
metadata:
  {{- $own := include "raftkvRedis.takeoverPodMetadata" (list . $raftkv $name) | fromYaml }}
  {{- include "raftkv.metadata" (list $raftkv $name $name $own.annotations $own.labels) | nindent 2 }}
spec:
  {{- include "raftkvRedis.takeoverPod" (list . $raftkv true) | nindent 2 }}
{{- end }}
