# Replaces all keys of a running cluster by those of a backup that the CronJob raft-backup has made. Its log names the
# files: kubectl logs --selector app=raft-backup
#   sed s/FILE/raftkv-20270131T030000Z.backup/ kubernetes/restore/from-claim.yaml | kubectl create -f -
#   kubectl wait job/raft-restore --for condition=Complete --timeout 10m && kubectl delete job raft-restore
# If it fails, this says why: kubectl logs job/raft-restore
apiVersion: batch/v1
kind: Job
metadata:
  name: raft-restore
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
          command: [cltraft, restore, --replace, /backups/FILE]
          envFrom:
            - configMapRef: {name: raft-client-tls, optional: true} # with TLS
            - secretRef: {name: raft-user, optional: true} # with users
          env:
            # The whole name, which certificates have.
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: MISUBDOMINIODNS, value: raft-service.$(NAMESPACE).svc.cluster.local}
            - name: RAFTKV_PASSWORD # with the chart's auth.enabled
              valueFrom: {secretKeyRef: {name: raft-auth, key: redis-password, optional: true}}
          resources: # a restore holds one key at a time, which may fill the store
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: backups, mountPath: /backups}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - {name: backups, persistentVolumeClaim: {claimName: raft-backups}}
        - {name: tls, secret: {secretName: raft-tls, optional: true, items: [{key: ca.crt, path: ca.crt}]}}
