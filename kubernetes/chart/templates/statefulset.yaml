{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- $domain := include "raftkv.domain" . -}}
{{- include "raftkv.checks" . -}}
# The nodes. Each pod has a stable name, which is its identity in the cluster, and a volume that stays.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "raftkv.metadata" (list . $name $app) | nindent 2 }}
spec:
  serviceName: {{ $name }}-service
  replicas: {{ include "raftkv.replicas" . }}
  # Starts all pods at once, because no node is ready alone. This cannot be changed later.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # A roll-out continues when a node has been ready for this long.
  minReadySeconds: 5
  {{- if not .Values.storage.ephemeral }}
  # A volume is a member's identity, so only a person may remove it.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  {{- end }}
  selector:
    matchLabels:
      app: {{ $app }}
  template:
    metadata:
      labels:
        app: {{ $app }}
      {{- with include "raftkv.podMetadata" (list . dict) }}
      {{- . | nindent 6 }}
      {{- end }}
    spec:
      {{- with include "raftkv.placement" . }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      # After SIGTERM, a node serves on for --stop-delay, and closes its clients within 3 s.
      # The rest is for a last save, a slow disk, and a node that leaves the cluster.
      terminationGracePeriodSeconds: 30
      # Service links would add variables such as RAFT_SERVICE_PORT=tcp://...
      enableServiceLinks: false
      serviceAccountName: {{ include "raftkv.account" . }}
      automountServiceAccountToken: false
      securityContext:
        {{- include "raftkv.podSecurity" . | nindent 8 }}
      # The nodes prefer different zones and machines. Kubernetes looks at this only when a pod starts:
      # after drains, `kubectl rollout restart statefulset/raft` spreads the nodes again.
      topologySpreadConstraints:
        {{- if gt (int .Values.minMachines) 1 }}
        # Machines that cannot run a pod (a control plane, a drained worker) do not count.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          minDomains: {{ .Values.minMachines }}
          labelSelector:
            matchLabels:
              app: {{ $app }}
        {{- end }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: {{ $app }}
      # A requirement would keep a node from its local volume once an empty node has taken that machine.
      # A second soft constraint above would have no effect on machines without a zone.
      affinity: {{- include "raftkv.affinity" . | nindent 8 }}
      {{- if eq (include "raftkv.startBy" .) "pods" }}
      initContainers:
        # Only that of raft-0 writes something, and only if all others say that there is no cluster.
        - name: start
          image: {{ include "raftkv.image" (list . "client") }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command:
            - cltraft
            - restore
            - --data-dir
            - /data/$(MINOMBREPOD)
            - --name
            - $(MINOMBREPOD)
            - /backups/{{ .Values.startFrom.file }}
          env:
            - name: MISUBDOMINIODNS
              value: {{ $name }}-service.{{ .Release.Namespace }}.svc.{{ $domain }}
            - name: MINOMBREPOD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: RAFTKV_REPLICAS
              value: {{ include "raftkv.founders" . | quote }}
            {{- if .Values.tls.enabled }}
            - name: RAFTKV_TLS_CA
              value: /tls/ca.crt
            {{- end }}
            {{- with include "raftkv.clientVariables" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with include "raftkv.clusterName" . }}
            {{- . | nindent 12 }}
            {{- end }}
          resources:
            requests: {{- toYaml .Values.resources.requests | nindent 14 }}
            limits: {{- toYaml .Values.resources.limits | nindent 14 }}
          securityContext:
            {{- include "raftkv.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: backups
              mountPath: /backups
              readOnly: true
            {{- if .Values.tls.enabled }}
            - name: tls
              mountPath: /tls
              readOnly: true
            {{- end }}
      {{- end }}
      containers:
        - name: servidor
          image: {{ include "raftkv.image" (list . "server") }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command:
            - srvraft
            - $(MINOMBREPOD)
          env:
            - name: MISUBDOMINIODNS
              value: {{ $name }}-service.{{ .Release.Namespace }}.svc.{{ $domain }}
            - name: MINOMBREPOD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # The number of founding nodes, the prefix of their names and the subdomain. The peers follow
            # from these. More nodes than three join by themselves.
            - name: RAFTKV_REPLICAS
              value: {{ include "raftkv.founders" . | quote }}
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
            {{- if .Values.tls.enabled }}
            - name: RAFTKV_TLS_CA
              value: /tls/ca.crt
            - name: RAFTKV_TLS_CERT
              value: /tls/tls.crt
            - name: RAFTKV_TLS_KEY
              value: /tls/tls.key
            {{- if .Values.tls.optional }}
            - name: RAFTKV_TLS_PEERS
              value: optional
            - name: RAFTKV_TLS_CLIENTS
              value: optional
            {{- end }}
            {{- end }}
            {{- if .Values.clusterSecret.enabled }}
            - name: RAFTKV_CLUSTER_SECRET_FILE
              value: /cluster-secret/secret
            {{- if .Values.clusterSecret.optional }}
            - name: RAFTKV_CLUSTER_SECRET_OPTIONAL
              value: "on"
            {{- end }}
            {{- end }}
            {{- if include "raftkv.passwordSecret" . }}
            # A file follows its Secret. A variable would change the cluster's password at some later restart.
            - name: RAFTKV_REQUIREPASS_FILE
              value: /auth/password
            {{- end }}
            {{- if kindIs "bool" .Values.protectedMode }}
            - name: RAFTKV_PROTECTED_MODE
              value: {{ ternary "on" "off" .Values.protectedMode | quote }}
            {{- end }}
            {{- if .Values.client }}
            # The last dot keeps the name out of other search domains.
            - name: RAFTKV_TRUSTED_HOSTS
              value: {{ include "raftkv.demo" . }}.{{ .Release.Namespace }}.svc.{{ $domain }}.
            {{- end }}
            {{- if (.Values.auth).sentinel }}
            {{- $_ := include "raftkv.passwordSecret" . | required "auth.sentinel needs a password: set auth.enabled" }}
            - name: RAFTKV_SENTINEL_REQUIREPASS_FILE
              value: /auth/password
            {{- end }}
            {{- with .Values.protectQueues }}
            - name: RAFTKV_PROTECT_QUEUES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- with .Values.leaseReads }}
            - name: RAFTKV_LEASE_READS
              {{- /* YAML reads a bare `on` as true. */}}
              value: {{ ternary "on" . (kindIs "bool" .) | quote }}
            {{- end }}
            {{- with .Values.leaderPriority }}
            {{- $priorities := list }}
            {{- range $node, $priority := . }}{{ $priorities = append $priorities (print $node "=" $priority) }}{{ end }}
            - name: RAFTKV_LEADER_PRIORITY
              value: {{ join "," $priorities | quote }}
            {{- end }}
            {{- with include "raftkv.nodeVariables" . | fromYamlArray }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
            requests: {{- toYaml .Values.resources.requests | nindent 14 }}
            limits: {{- toYaml .Values.resources.limits | nindent 14 }}
          securityContext:
            {{- include "raftkv.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            # For the hook preStop alone.
            - name: token
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
            {{- if .Values.tls.enabled }}
            - name: tls
              mountPath: /tls
              readOnly: true
            {{- end }}
            {{- if .Values.clusterSecret.enabled }}
            - name: cluster-secret
              mountPath: /cluster-secret
              readOnly: true
            {{- end }}
            {{- with include "raftkv.passwordMount" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- include "raftkv.token" . | nindent 8 }}
        {{- with include "raftkv.passwordVolume" . }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ $name }}-tls
            defaultMode: 288 # 0440, for the group of the nodes
        {{- end }}
        {{- if .Values.clusterSecret.enabled }}
        - name: cluster-secret
          secret:
            secretName: {{ $name }}-cluster
            defaultMode: 288
        {{- end }}
        {{- if eq (include "raftkv.startBy" .) "pods" }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ include "raftkv.startClaim" . }}
            readOnly: true
        {{- end }}
        {{- if .Values.storage.ephemeral }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- range .Values.extraVolumes }}
        {{- if has .name (list "data" "token" "auth" "tls" "cluster-secret" "backups") }}
        {{- fail (printf "the chart has a volume named %s: choose another name in extraVolumes" .name) }}
        {{- end }}
        {{- toYaml (list .) | nindent 8 }}
        {{- end }}
  {{- if not .Values.storage.ephemeral }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "raftkv.volumeSize" . }}
  {{- end }}
