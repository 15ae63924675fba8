# The demo client: writes, reads back and verifies until it is stopped. Its log shows each step:
# kubectl logs -f client
apiVersion: v1
kind: Pod
metadata:
  name: client
  labels:
    app: cliente
spec:
  restartPolicy: OnFailure
  terminationGracePeriodSeconds: 5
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
    - name: cliente
      image: localhost:5001/cliente:latest
      command:
        - cltraft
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
        - name: MISUBDOMINIODNS
          value: raft-service.default.svc.cluster.local
        - name: RAFTKV_REPLICAS
          value: "3"
        - name: LANG
          value: es_ES.UTF-8
      ports:
        - containerPort: 7000
          name: cliente-port
      # The client is alive while its job runs, even without a leader. A restart would not help.
      livenessProbe:
        httpGet:
          path: /livez
          port: cliente-port
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 3
      # The client is ready if it verified a value a short while ago.
      readinessProbe:
        httpGet:
          path: /readyz
          port: cliente-port
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 2
      resources:
        requests:
          cpu: 10m
          memory: 16Mi
        limits:
          memory: 64Mi
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
      volumeMounts:
        - name: tls
          mountPath: /tls
          readOnly: true
  volumes:
    - name: tls
      secret:
        secretName: raft-tls
        optional: true
        items:
          - key: ca.crt
            path: ca.crt
---
# The nodes serve the address of this name without a password. Other pods find the client by it: nc client 7000
apiVersion: v1
kind: Service
metadata:
  name: client
  labels:
    app: cliente
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: cliente
  ports:
    - port: 7000
      name: cliente-port
      protocol: TCP
      targetPort: cliente-port
