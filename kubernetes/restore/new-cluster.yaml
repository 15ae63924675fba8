# Lets a new cluster begin with a backup, so that no client can be faster. It writes the volume of raft-0 before there
# are nodes. The others join raft-0, and get the data from there. It cannot ask them. So use this only if no node of the
# cluster exists, or there will be two clusters: `kubectl get pods --selector app=rep` must show none.
# First make the claim `raft-backups`, and have the backup there. Then:
#   sed s/FILE/raftkv-20270131T030000Z.backup/ kubernetes/restore/new-cluster.yaml | kubectl create -f -
#   kubectl wait job/raft-start --for condition=Complete --timeout 10m && kubectl delete job raft-start
# At last install the cluster, with kustomize or Helm.
#
# The StatefulSet takes a claim with this name. Write the size and class here that your nodes have.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-raft-0
  labels:
    app: rep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: raft-start
spec:
  backoffLimit: 0 # it fails once, and visibly
  template:
    metadata:
      labels:
        raftkv-access: "true"
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: restore
          image: localhost:5001/cliente:latest
          command: [cltraft, restore, --data-dir, /data/raft-0, --name, raft-0, /backups/FILE]
          env:
            # The address by which the others find raft-0.
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: MISUBDOMINIODNS, value: raft-service.$(NAMESPACE).svc.cluster.local}
            - {name: RAFTKV_REPLICAS, value: "1"} # it would wait for the other nodes
          resources: # it needs as much memory as the data
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backups, mountPath: /backups}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data-raft-0}}
        - {name: backups, persistentVolumeClaim: {claimName: raft-backups}}
