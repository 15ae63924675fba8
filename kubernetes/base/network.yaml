# Only nodes, the client, and pods with the label raftkv-access=true reach the nodes. (The kubelet's probes and
# port-forward always work.)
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
    # DNS to any address, because many clusters have a cache on each machine.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    # The Kubernetes API. It is no pod, so only its usual ports can be named.
    - ports:
        - port: 443
          protocol: TCP
        - port: 6443
          protocol: TCP
        - port: 8443
          protocol: TCP
