# The password of the user `default`. Without one, the nodes serve no other pod than the demo client. Make it first:
#   kubectl create secret generic raft-user --from-literal=RAFTKV_PASSWORD="$(openssl rand -hex 32)"
# The pods of the other components log in with the same Secret.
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
                  - name: RAFTKV_REQUIREPASS_FILE
                    value: /auth/password
                volumeMounts:
                  - name: auth
                    mountPath: /auth
                    readOnly: true
            volumes:
              - name: auth
                secret:
                  secretName: raft-user
                  items:
                    - key: RAFTKV_PASSWORD
                      path: password
