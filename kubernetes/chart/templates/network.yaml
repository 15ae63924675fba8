{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- $demoApp := include "raftkv.demoApp" . -}}
{{- if .Values.networkPolicy -}}
# Only nodes, the client, and pods with the label raftkv-access=true reach the nodes. (The kubelet's probes and
# port-forward always work.)
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "raftkv.metadata" (list . $name $app) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app: {{ $app }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: {{ $app }}
        - podSelector:
            matchLabels:
              app: {{ $demoApp }}
        - podSelector:
            matchLabels:
              raftkv-access: "true"
        {{- range (.Values.access).namespaces }}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote . }}
          podSelector:
            matchLabels:
              raftkv-access: "true"
        {{- end }}
        {{- with (.Values.access).from }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - port: 6000
          protocol: TCP
        - port: 6379
          protocol: TCP
        - port: 26379
          protocol: TCP
  egress:
    - to:
        - podSelector:
            matchLabels:
              app: {{ $app }}
      ports:
        - port: 6000
          protocol: TCP
    {{- include "raftkv.egress" . | nindent 4 }}
{{- end }}
