{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- if .Values.prometheus.alerts }}
{{- $alerts := .Files.Get "alerts/alerts.yaml" | replace "raft-backup" (print $name "-backup") | fromYaml }}
{{- $metadata := include "raftkv.metadata" (list . $name $app dict .Values.prometheus.labels) | fromYaml }}
{{- toYaml (set $alerts "metadata" $metadata) }}
{{- end }}
