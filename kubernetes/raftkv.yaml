# Everything of kubernetes/ in one file: kubectl create -f kubernetes/raftkv.yaml
# Written by tests/interop/kubernetes/manifests.py --update; the reasons are in kubernetes/base.
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app: rep
  name: raft
  namespace: default
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app: rep
  name: raft
  namespace: default
rules:
- apiGroups:
  - apps
  resourceNames:
  - raft
  resources:
  - statefulsets/scale
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app: rep
  name: raft
  namespace: default
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: raft
subjects:
- kind: ServiceAccount
  name: raft
  namespace: default
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app: cliente
  name: client
  namespace: default
spec:
  clusterIP: None
  ports:
  - name: cliente-port
    port: 7000
    protocol: TCP
    targetPort: cliente-port
  publishNotReadyAddresses: true
  selector:
    app: cliente
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app: rep
  name: raft-clients
  namespace: default
spec:
  ports:
  - name: servidor-port
    port: 6000
    protocol: TCP
    targetPort: servidor-port
  - name: redis
    port: 6379
    protocol: TCP
    targetPort: redis
  - name: sentinel
    port: 26379
    protocol: TCP
    targetPort: sentinel
  - name: http
    port: 6100
    protocol: TCP
    targetPort: http
  selector:
    app: rep
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app: rep
  name: raft-service
  namespace: default
spec:
  clusterIP: None
  ports:
  - name: servidor-port
    port: 6000
    protocol: TCP
    targetPort: 6000
  publishNotReadyAddresses: true
  selector:
    app: rep
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app: rep
  name: raft
  namespace: default
spec:
  minReadySeconds: 5
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app: rep
  serviceName: raft-service
  template:
    metadata:
      labels:
        app: rep
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app: rep
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - command:
        - srvraft
        - $(MINOMBREPOD)
        env:
        - name: MISUBDOMINIODNS
          value: raft-service.default.svc.cluster.local
        - name: MINOMBREPOD
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: RAFTKV_REPLICAS
          value: "3"
        - name: RAFTKV_DATA_DIR
          value: /data/$(MINOMBREPOD)
        - name: RAFTKV_HTTP
          value: 0.0.0.0:6100
        - name: RAFTKV_STANDALONE_PORT
          value: "6379"
        - name: RAFTKV_SENTINEL_PORT
          value: "26379"
        - name: RAFTKV_STOP_DELAY
          value: 3s
        - name: RAFTKV_MEMORY_LIMIT
          valueFrom:
            resourceFieldRef:
              containerName: servidor
              resource: limits.memory
        - name: RAFTKV_TRUSTED_HOSTS
          value: client.default.svc.cluster.local.
        image: localhost:5001/servidor:latest
        lifecycle:
          preStop:
            exec:
              command:
              - srvraft
              - leave-if-scaled-down
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
        name: servidor
        ports:
        - containerPort: 6000
          name: servidor-port
        - containerPort: 6100
          name: http
        - containerPort: 6379
          name: redis
        - containerPort: 26379
          name: sentinel
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 2
          timeoutSeconds: 3
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 50m
            memory: 576Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 600
          httpGet:
            path: /livez
            port: http
          periodSeconds: 1
          timeoutSeconds: 5
        volumeMounts:
        - mountPath: /data
          name: data
        - mountPath: /var/run/secrets/kubernetes.io/serviceaccount
          name: token
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: raft
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app: rep
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: token
        projected:
          sources:
          - serviceAccountToken:
              path: token
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: kube-root-ca.crt
          - downwardAPI:
              items:
              - fieldRef:
                  fieldPath: metadata.namespace
                path: namespace
  updateStrategy:
    type: RollingUpdate
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 1Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app: rep
  name: raft
  namespace: default
spec:
  maxUnavailable: 25%
  selector:
    matchLabels:
      app: rep
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app: rep
  name: raft
  namespace: default
spec:
  egress:
  - ports:
    - port: 6000
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app: rep
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
  - ports:
    - port: 443
      protocol: TCP
    - port: 6443
      protocol: TCP
    - port: 8443
      protocol: TCP
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app: rep
    - podSelector:
        matchLabels:
          app: cliente
    - podSelector:
        matchLabels:
          raftkv-access: "true"
    ports:
    - port: 6000
      protocol: TCP
    - port: 6379
      protocol: TCP
    - port: 26379
      protocol: TCP
  podSelector:
    matchLabels:
      app: rep
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: v1
kind: Pod
metadata:
  labels:
    app: cliente
  name: client
  namespace: default
spec:
  automountServiceAccountToken: false
  containers:
  - command:
    - cltraft
    env:
    - name: MISUBDOMINIODNS
      value: raft-service.default.svc.cluster.local
    - name: RAFTKV_REPLICAS
      value: "3"
    - name: LANG
      value: es_ES.UTF-8
    envFrom:
    - configMapRef:
        name: raft-client-tls
        optional: true
    - secretRef:
        name: raft-user
        optional: true
    image: localhost:5001/cliente:latest
    livenessProbe:
      failureThreshold: 3
      httpGet:
        path: /livez
        port: cliente-port
      periodSeconds: 10
      timeoutSeconds: 5
    name: cliente
    ports:
    - containerPort: 7000
      name: cliente-port
    readinessProbe:
      failureThreshold: 2
      httpGet:
        path: /readyz
        port: cliente-port
      periodSeconds: 2
      timeoutSeconds: 2
    resources:
      limits:
        memory: 64Mi
      requests:
        cpu: 10m
        memory: 16Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    volumeMounts:
    - mountPath: /tls
      name: tls
      readOnly: true
  enableServiceLinks: false
  restartPolicy: OnFailure
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  terminationGracePeriodSeconds: 5
  volumes:
  - name: tls
    secret:
      items:
      - key: ca.crt
        path: ca.crt
      optional: true
      secretName: raft-tls
