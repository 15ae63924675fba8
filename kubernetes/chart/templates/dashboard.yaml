{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- if .Values.prometheus.dashboard }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-dashboard") $app dict (dict "grafana_dashboard" "1")) | nindent 2 }}
data:
  {{- (.Files.Glob "dashboard/raftkv.json").AsConfig | nindent 2 }}
{{- end }}
