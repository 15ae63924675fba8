apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: raft-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: raft-ca
spec:
  isCA: true
  commonName: raftkv CA
  secretName: raft-ca
  duration: 87600h # ten years
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    kind: Issuer
    name: raft-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: raft-ca
spec:
  ca:
    secretName: raft-ca
---
# One certificate for all pods. It has the name of each node, which the nodes demand of each other, and
# the names that clients dial. More than seven nodes need more names here.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: raft
spec:
  secretName: raft-tls
  duration: 2160h # 90 days
  renewBefore: 720h # 30 days
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.raft-service.default.svc.cluster.local" # an overlay replaces the namespace in number 0
    - raft-0
    - raft-1
    - raft-2
    - raft-3
    - raft-4
    - raft-5
    - raft-6
    - localhost
    - raft-clients
    - raft-leader
    - raft-0.raft-service
    - raft-1.raft-service
    - raft-2.raft-service
    - raft-3.raft-service
    - raft-4.raft-service
    - raft-5.raft-service
    - raft-6.raft-service
    - raft-clients.default
    - raft-clients.default.svc
    - raft-clients.default.svc.cluster.local
    - raft-leader.default
    - raft-leader.default.svc
    - raft-leader.default.svc.cluster.local
  issuerRef:
    kind: Issuer
    name: raft-ca
