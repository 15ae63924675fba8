# Optional: nodes prove to each other that they know a secret. Make it first:
#   kubectl create secret generic raft-cluster --from-literal=secret="$(openssl rand -hex 32)"
# docs/guides/operations.md shows how a running cluster gets one, and how to change it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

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
                  - name: RAFTKV_CLUSTER_SECRET_FILE
                    value: /cluster-secret/secret
                volumeMounts:
                  - name: cluster-secret
                    mountPath: /cluster-secret
                    readOnly: true
            volumes:
              - name: cluster-secret
                secret:
                  secretName: raft-cluster
                  defaultMode: 288 # 0440, for the group of the nodes
