# Writes a backup, verifies it, and removes the oldest. docs/guides/kubernetes.md says how to restore one.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: raft-backup
  labels:
    app: raft-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # If the leader ends meanwhile, a backup has to begin again.
      backoffLimit: 3
      # One that hangs would keep all later ones from starting.
      activeDeadlineSeconds: 7200
      template:
        metadata:
          labels:
            app: raft-backup
            raftkv-access: "true"
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              image: localhost:5001/cliente:latest
              command: [cltraft, backup, --keep, "7", /backups]
              envFrom:
                # RAFTKV_TLS_CA, if the nodes speak TLS.
                - configMapRef:
                    name: raft-client-tls
                    optional: true
                # RAFTKV_USER and RAFTKV_PASSWORD, if you have made users.
                - secretRef:
                    name: raft-user
                    optional: true
              env:
                - name: NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: MISUBDOMINIODNS # the whole name, which certificates have
                  value: raft-service.$(NAMESPACE).svc.cluster.local
              # A backup holds one key in memory at a time, and one key may fill the store.
              resources:
                requests:
                  cpu: 50m
                  memory: 64Mi
                limits:
                  memory: 1Gi
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop:
                  - ALL
                readOnlyRootFilesystem: true
              volumeMounts:
                - name: backups
                  mountPath: /backups
                - name: tls
                  mountPath: /tls
                  readOnly: true
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: raft-backups
            - name: tls
              secret:
                secretName: raft-tls
                optional: true
                items:
                  - key: ca.crt
                    path: ca.crt
