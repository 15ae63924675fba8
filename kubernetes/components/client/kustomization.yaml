# The demo client. It writes keys of its own for ever, so kubernetes/base does not have it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

namespace: default

resources:
  - client.yaml

# Without a password, the nodes serve no other pod. The last dot keeps the name out of other search domains.
patches:
  - target:
      kind: StatefulSet
      name: raft
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: RAFTKV_TRUSTED_HOSTS
          value: client.default.svc.cluster.local.
