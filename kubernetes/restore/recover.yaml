# Makes a cluster out of the only volume that is left, here that of raft-2, while no node runs. If the survivor's pod
# still runs, `kubectl exec raft-2 -- srvraft recover` does it there. Put in its name, and those that are lost:
#   kubectl scale statefulset raft --replicas 0
#   kubectl delete pvc data-raft-0 data-raft-1
#   kubectl create -f kubernetes/restore/recover.yaml
#   kubectl wait pod/recover --for jsonpath='{.status.phase}'=Succeeded --timeout 5m
# A new node could take the survivor's machine, and a survivor with a local volume would then stay Pending. So cordon
# that machine until the new nodes have others. On a single machine, only scale up and delete the pod.
#   kubectl cordon "$(kubectl get pod recover --output jsonpath='{.spec.nodeName}')"
#   kubectl scale statefulset raft --replicas 3 && kubectl wait pod/raft-2 --for create
#   kubectl wait pod/raft-0 pod/raft-1 --for condition=PodScheduled --timeout 5m
#   kubectl uncordon "$(kubectl get pod recover --output jsonpath='{.spec.nodeName}')"
#   kubectl delete pod recover
apiVersion: v1
kind: Pod
metadata:
  name: recover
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
    - name: recover
      image: localhost:5001/servidor:latest
      command: [srvraft, recover, raft-2, --data-dir, /data/raft-2, --accept-loss-of, "raft-0,raft-1"]
      resources:
        requests: {cpu: 50m, memory: 576Mi}
        limits: {memory: 1Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - name: data
          mountPath: /data
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-raft-2}
