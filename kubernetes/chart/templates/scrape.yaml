{{- if .Values.prometheus.podMonitor -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: raft
  labels:
    app: rep
    {{- with .Values.prometheus.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      app: rep
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      {{- if .Values.prometheus.login }}
      basicAuth:
        username: {name: raft-monitor, key: username}
        password: {name: raft-monitor, key: password}
      {{- end }}
{{- if .Values.networkPolicy }}
---
# Prometheus is neither a node nor a client, so the nodes' own policy does not admit it. Only that in the
# namespace `monitoring` may come: any namespace may have a pod with its label.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raft-scrape
  labels:
    app: rep
spec:
  podSelector:
    matchLabels:
      app: rep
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
