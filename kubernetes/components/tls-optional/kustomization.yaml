# Together with the component tls: the nodes also accept plain connections. A running cluster needs this for its
# first roll-out with TLS. Remove it afterwards.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

patches:
  - target:
      kind: StatefulSet
      name: raft
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: RAFTKV_TLS_PEERS, value: optional}
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: RAFTKV_TLS_CLIENTS, value: optional}
