{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- if .Values.prometheus.podMonitor -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "raftkv.metadata" (list . $name $app dict .Values.prometheus.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      app: {{ $app }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      {{- if .Values.prometheus.login }}
      basicAuth:
        username: {name: {{ $name }}-monitor, key: username}
        password: {name: {{ $name }}-monitor, key: password}
      {{- end }}
{{- if .Values.networkPolicy }}
---
# Prometheus is neither a node nor a client, so the nodes' own policy does not admit it. Only that in the
# namespace `monitoring` may come: any namespace may have a pod with its label.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-scrape") $app) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app: {{ $app }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.prometheus.namespace }}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - port: 6100
          protocol: TCP
{{- end }}
{{- end }}
