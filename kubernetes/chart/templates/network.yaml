{{- if .Values.networkPolicy -}}
# Anyone who reaches port 6000 or 6379 can read, write and claim to be a node. So only nodes, the client,
# and pods with the label raftkv-access=true may. (The kubelet's probes and port-forward always work.)
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raft
  labels:
    app: rep
spec:
  podSelector:
    matchLabels:
      app: rep
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: rep
        - podSelector:
            matchLabels:
              app: cliente
        - podSelector:
            matchLabels:
              raftkv-access: "true"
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
              app: rep
      ports:
        - port: 6000
          protocol: TCP
    {{- include "raftkv.egress" . | nindent 4 }}
{{- end }}
