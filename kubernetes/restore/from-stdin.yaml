# Replaces all keys of a running cluster by those of a backup on your machine:
#   kubectl create -f kubernetes/restore/from-stdin.yaml
#   kubectl wait job/raft-restore --for jsonpath='{.status.ready}'=1 --timeout 5m
#   kubectl attach job/raft-restore --stdin < store.backup
#   kubectl wait job/raft-restore --for condition=Complete --timeout 30s && kubectl delete job raft-restore
# Clients may write meanwhile. For an exact copy, stop them first.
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
          command: [cltraft, restore, --replace, "-"]
          stdin: true
          stdinOnce: true
          envFrom:
            - configMapRef: {name: raft-client-tls, optional: true} # with TLS
            - secretRef: {name: raft-user, optional: true} # with users
          env:
            # The whole name, which certificates have.
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: MISUBDOMINIODNS, value: raft-service.$(NAMESPACE).svc.cluster.local}
            - name: RAFTKV_PASSWORD # with the chart's auth.enabled
              valueFrom: {secretKeyRef: {name: raft-auth, key: redis-password, optional: true}}
          resources: # without a temporary directory, a restore keeps its input in memory
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - {name: tls, secret: {secretName: raft-tls, optional: true, items: [{key: ca.crt, path: ca.crt}]}}
