{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- $domain := include "raftkv.domain" . -}}
{{- if .Values.leader -}}
# The Service raft-leader always leads to the leader, because these pods give the leader's pod a label. They are
# also the place for commands: kubectl exec deployment/raft-leader -- cltraft status
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-leader") (print $name "-leader")) | nindent 2 }}
spec:
  # Kubernetes replaces the pod of a lost machine only after six minutes.
  replicas: 2
  selector:
    matchLabels:
      app: {{ $name }}-leader
  template:
    metadata:
      labels:
        app: {{ $name }}-leader
        raftkv-access: "true"
      {{- with include "raftkv.podMetadata" (list . (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true")) }}
      {{- . | nindent 6 }}
      {{- end }}
    spec:
      {{- with include "raftkv.placement" . }}
      {{- . | nindent 6 }}
      {{- end }}
      enableServiceLinks: false
      serviceAccountName: {{ $name }}-leader
      automountServiceAccountToken: false
      securityContext:
        {{- include "raftkv.podSecurity" . | nindent 8 }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app: {{ $name }}-leader
      containers:
        - name: leader
          image: {{ include "raftkv.image" (list . "client") }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command: [cltraft, label-leader]
          {{- include "raftkv.clientEnv" . | nindent 10 }}
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: MISUBDOMINIODNS # the whole name, which certificates have
              value: {{ $name }}-service.$(NAMESPACE).svc.{{ $domain }}
            - name: RAFTKV_REPLICAS
              value: {{ include "raftkv.founders" . | quote }}
            {{- with include "raftkv.clientVariables" . }}
            {{- . | nindent 12 }}
            {{- end }}
            # As the nodes have it. That port tells who leads without TLS and without a user.
            - name: RAFTKV_HTTP
              value: 0.0.0.0:6100
            {{- if .Values.tls.enabled }}
            # A container reads the ConfigMap only when it starts. This line replaces the pod when TLS is turned on.
            - name: RAFTKV_TLS_CA
              value: /tls/ca.crt
            {{- end }}
          # The pod is ready if commands work in it. The label does not depend on that.
          readinessProbe:
            exec:
              command: [cltraft, --timeout, 3s, digest]
            periodSeconds: 10
            timeoutSeconds: 5
          {{- with include "raftkv.passwordProbe" . }}
          {{- . | nindent 10 }}
          {{- end }}
          # The limit is for backups and imports that you run here. They hold one key at a time, which may fill the store.
          resources:
            requests:
              cpu: 10m
              memory: 16Mi
            limits:
              memory: {{ .Values.resources.limits.memory }}
          securityContext:
            {{- include "raftkv.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- with include "raftkv.passwordMount" . }}
            {{- . | nindent 12 }}
            {{- end }}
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
        {{- with include "raftkv.passwordVolume" . }}
        {{- . | nindent 8 }}
        {{- end }}
        - name: tmp
          emptyDir: {}
        {{- include "raftkv.token" . | nindent 8 }}
        {{- include "raftkv.clientTls" . | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-leader") (print $name "-leader")) | nindent 2 }}
spec:
  selector:
    app: {{ $app }}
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
  {{- include "raftkv.metadata" (list . (print $name "-leader") (print $name "-leader")) | nindent 2 }}
automountServiceAccountToken: false
---
# Kubernetes cannot limit `patch` to labels, but to these pods. More than seven nodes need more names here.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-leader") (print $name "-leader")) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [{{ $name }}-0, {{ $name }}-1, {{ $name }}-2, {{ $name }}-3, {{ $name }}-4, {{ $name }}-5, {{ $name }}-6]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-leader") (print $name "-leader")) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-leader
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-leader
    namespace: {{ .Release.Namespace }}
{{- if .Values.networkPolicy }}
---
# Nobody needs to reach a pod with such rights, and it needs only the nodes, the API, and a Redis to import.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-leader") (print $name "-leader")) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app: {{ $name }}-leader
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - podSelector:
            matchLabels:
              app: {{ $app }}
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
    {{- include "raftkv.egress" . | nindent 4 }}
---
# The nodes' own policy admits nobody to their HTTP port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-leader-http") (print $name "-leader")) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app: {{ $app }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: {{ $name }}-leader
      ports:
        - port: 6100
          protocol: TCP
{{- end }}
{{- end }}
