# The demo without volume claims: a pod's data lives as long as the pod.
# kubectl apply -k kubernetes/ephemeral
#
# A deleted pod returns with an empty directory, and joins as a new node. It is ready once it is a voter. So
# a roll-out or a drain stops one node at a time, and loses nothing. If more than one of three disappears at
# once, the data is in the last pod alone: docs/guides/kubernetes.md says how to go on from there. Use this only for
# data that may be lost.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - ../base

components:
  - ../components/client

patches:
  - target:
      kind: StatefulSet
      name: raft
    patch: |-
      - op: remove
        path: /spec/volumeClaimTemplates
      - op: remove
        path: /spec/persistentVolumeClaimRetentionPolicy
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: data
          emptyDir: {}
