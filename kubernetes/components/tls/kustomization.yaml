# Optional: nodes and clients speak TLS. Needs a Secret `raft-tls` with ca.crt, tls.crt and tls.key. The
# component cert-manager makes it. docs/guides/kubernetes.md shows how to make it by hand, and how a running
# cluster changes to TLS.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

namespace: default

resources:
  - client.yaml

patches:
  - target:
      kind: StatefulSet
      name: raft
    patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: raft
      spec:
        template:
          spec:
            containers:
              - name: servidor
                env:
                  - name: RAFTKV_TLS_CA
                    value: /tls/ca.crt
                  - name: RAFTKV_TLS_CERT
                    value: /tls/tls.crt
                  - name: RAFTKV_TLS_KEY
                    value: /tls/tls.key
                volumeMounts:
                  - name: tls
                    mountPath: /tls
                    readOnly: true
            volumes:
              - name: tls
                secret:
                  secretName: raft-tls
                  defaultMode: 288 # 0440, for the group of the nodes
  # Replaces the pod of the component leader, which would keep its settings otherwise. List that component first.
  - target:
      kind: Deployment
      name: raft-leader
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: RAFTKV_TLS_CA, value: /tls/ca.crt}
