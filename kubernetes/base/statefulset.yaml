# The nodes. Each pod has a stable name, which is its identity in the cluster, and a volume that stays.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raft
  labels:
    app: rep
spec:
  serviceName: raft-service
  replicas: 3
  # Starts all pods at once, because no node is ready alone. This cannot be changed later.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # A roll-out continues when a node has been ready for this long.
  minReadySeconds: 5
  # A volume is a member's identity, so only a person may remove it.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app: rep
  template:
    metadata:
      labels:
        app: rep
    spec:
      # After SIGTERM, a node serves on for --stop-delay, and closes its clients within 3 s.
      # The rest is for a last save, a slow disk, and a node that leaves the cluster.
      terminationGracePeriodSeconds: 30
      # Service links would add variables such as RAFT_SERVICE_PORT=tcp://...
      enableServiceLinks: false
      serviceAccountName: raft
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      # The nodes prefer different zones and machines. Kubernetes looks at this only when a pod starts:
      # after drains, `kubectl rollout restart statefulset/raft` spreads the nodes again.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: rep
      # A requirement would keep a node from its local volume once an empty node has taken that machine.
      # A second soft constraint above would have no effect on machines without a zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app: rep
              topologyKey: kubernetes.io/hostname
            weight: 100
      containers:
        - name: servidor
          image: localhost:5001/servidor:latest
          command:
            - srvraft
            - $(MINOMBREPOD)
          env:
            - name: MISUBDOMINIODNS
              value: raft-service.default.svc.cluster.local
            - name: MINOMBREPOD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # The number of founding nodes, the prefix of their names and the subdomain. The peers follow
            # from these. More nodes than three join by themselves.
            - name: RAFTKV_REPLICAS
              value: "3"
            # A directory inside the volume, because the volume itself may have a lost+found.
            - name: RAFTKV_DATA_DIR
              value: /data/$(MINOMBREPOD)
            # For probes, metrics and the page. Clients cannot fill this port.
            - name: RAFTKV_HTTP
              value: 0.0.0.0:6100
            # Redis clients find a master at the first port, and a sentinel at the second.
            - name: RAFTKV_STANDALONE_PORT
              value: "6379"
            - name: RAFTKV_SENTINEL_PORT
              value: "26379"
            # A stopping node serves on until the Services, and the label of the leader, lead elsewhere.
            - name: RAFTKV_STOP_DELAY
              value: 3s
            # The node takes no more data than fit into this, so the kernel never has to kill it.
            - name: RAFTKV_MEMORY_LIMIT
              valueFrom:
                resourceFieldRef:
                  containerName: servidor
                  resource: limits.memory
          ports:
            - containerPort: 6000
              name: servidor-port
            - containerPort: 6100
              name: http
            - containerPort: 6379
              name: redis
            - containerPort: 26379
              name: sentinel
          # If the StatefulSet has shrunk, the node leaves the cluster before it ends. Otherwise it would
          # count towards the majority for ever. After all other ends, the pod comes back, and this does
          # nothing.
          lifecycle:
            preStop:
              exec:
                command: [srvraft, leave-if-scaled-down]
          # A node is alive if its loop turns and its disk answers, with or without a leader. A restart
          # would not bring a leader. The first answer comes after the node has read its log and
          # snapshot.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A node is ready if it is a member, knows its leader and has caught up. A roll-out waits for
          # that before it stops the next node.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            # A node answers nothing during a script. Two probes outlast the five seconds of --script-timeout.
            timeoutSeconds: 3
            failureThreshold: 2
          # There is no CPU limit: if a node is throttled, the others believe that it is gone. Request as much
          # memory as you expect to use. docs/guides/sizing.md says how much data fit into the limit.
          resources:
            requests:
              cpu: 50m
              memory: 576Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: data
              mountPath: /data
            # For the hook preStop alone.
            - name: token
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
      volumes:
        - name: token
          projected:
            sources:
              - serviceAccountToken:
                  path: token
              - configMap:
                  name: kube-root-ca.crt
                  items:
                    - key: ca.crt
                      path: ca.crt
              - downwardAPI:
                  items:
                    - path: namespace
                      fieldRef:
                        fieldPath: metadata.namespace
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
