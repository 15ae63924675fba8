{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- if .Values.tls.enabled -}}
# Tells cltraft in all pods that the nodes speak TLS.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-client-tls") $app) | nindent 2 }}
data:
  RAFTKV_TLS_CA: /tls/ca.crt
{{- end }}
