# Has the volume of the running node raft-0, read-only, for `cltraft rewind`. docs/guides/kubernetes.md has the
# commands.
apiVersion: v1
kind: Pod
metadata:
  name: rewind
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 0
  # Only pods on one machine can share the volume.
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {statefulset.kubernetes.io/pod-name: raft-0}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: rewind
      image: localhost:5001/cliente:latest
      command: [sh, -c, sleep 86400]
      # It needs as much memory as the data.
      resources:
        requests: {cpu: 50m, memory: 64Mi}
        limits: {memory: 1Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-raft-0}
