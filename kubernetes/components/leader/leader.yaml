# The Service raft-leader always leads to the leader, because these pods give the leader's pod a label. They are
# also the place for commands: kubectl exec deployment/raft-leader -- cltraft status
apiVersion: apps/v1
kind: Deployment
metadata:
  name: raft-leader
  labels:
    app: raft-leader
spec:
  # Kubernetes replaces the pod of a lost machine only after six minutes.
  replicas: 2
  selector:
    matchLabels:
      app: raft-leader
  template:
    metadata:
      labels:
        app: raft-leader
        raftkv-access: "true"
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
    spec:
      enableServiceLinks: false
      serviceAccountName: raft-leader
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app: raft-leader
      containers:
        - name: leader
          image: localhost:5001/cliente:latest
          command: [cltraft, label-leader]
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
            - name: RAFTKV_REPLICAS
              value: "3"
            # As the nodes have it. That port tells who leads without TLS and without a user.
            - name: RAFTKV_HTTP
              value: 0.0.0.0:6100
          # The pod is ready if commands work in it. The label does not depend on that.
          readinessProbe:
            exec:
              command: [cltraft, --timeout, 3s, digest]
            periodSeconds: 10
            timeoutSeconds: 5
          # The limit is for backups and imports that you run here. They hold one key at a time, which may fill the store.
          resources:
            requests:
              cpu: 10m
              memory: 16Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: token
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
            - name: tls
              mountPath: /tls
              readOnly: true
            # For the copy that a restore or an import reads.
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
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
        - name: tls
          secret:
            secretName: raft-tls
            optional: true
            items:
              - key: ca.crt
                path: ca.crt
---
apiVersion: v1
kind: Service
metadata:
  name: raft-leader
  labels:
    app: raft-leader
spec:
  selector:
    app: rep
    raftkv/role: leader
  ports:
    - port: 6000
      name: servidor-port
      protocol: TCP
      targetPort: servidor-port
    - port: 6379
      name: redis
      protocol: TCP
      targetPort: redis
    - port: 6100
      name: http
      protocol: TCP
      targetPort: http
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raft-leader
  labels:
    app: raft-leader
automountServiceAccountToken: false
---
# Kubernetes cannot limit `patch` to labels, but to these pods. More than seven nodes need more names here.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raft-leader
  labels:
    app: raft-leader
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [raft-0, raft-1, raft-2, raft-3, raft-4, raft-5, raft-6]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raft-leader
  labels:
    app: raft-leader
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: raft-leader
subjects:
  - kind: ServiceAccount
    name: raft-leader
    namespace: default
---
# Nobody needs to reach a pod with such rights, and it needs only the nodes, the API, and a Redis to import.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raft-leader
  labels:
    app: raft-leader
spec:
  podSelector:
    matchLabels:
      app: raft-leader
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - podSelector:
            matchLabels:
              app: rep
      ports:
        - port: 6000
          protocol: TCP
        - port: 6100
          protocol: TCP
    - to:
        - namespaceSelector: {}
      ports:
        - port: 6379
          protocol: TCP
    # DNS to any address, because many clusters have a cache on each machine.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    # The Kubernetes API. It is no pod, so only its usual ports can be named.
    - ports:
        - port: 443
          protocol: TCP
        - port: 6443
          protocol: TCP
        - port: 8443
          protocol: TCP
---
# The nodes' own policy admits nobody to their HTTP port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raft-leader-http
  labels:
    app: raft-leader
spec:
  podSelector:
    matchLabels:
      app: rep
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: raft-leader
      ports:
        - port: 6100
          protocol: TCP
