{{- $name := include "raftkv.name" . -}}
{{- $domain := include "raftkv.domain" . -}}
{{- $archive := .Values.archive | default dict }}
{{- if $archive.enabled }}
{{- $s3 := $archive.s3 | default dict }}
{{- $target := include "raftkv.archiveTarget" . -}}
# Continuous backup. Its pod is also the place for a restore, because it has the archive and the password.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-archive") (print $name "-archive")) | nindent 2 }}
spec:
  # An archive has one writer.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app: {{ $name }}-archive
  template:
    metadata:
      labels:
        app: {{ $name }}-archive
        raftkv-access: "true"
      {{- with include "raftkv.podMetadata" (list . (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true")) }}
      {{- . | nindent 6 }}
      {{- end }}
    spec:
      {{- with include "raftkv.placement" . }}
      {{- . | nindent 6 }}
      {{- end }}
      enableServiceLinks: false
      {{- with $s3.serviceAccountName }}
      # The cloud's webhook adds the token and the variables of this account's role.
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      securityContext:
        {{- include "raftkv.podSecurity" . | nindent 8 }}
      containers:
        - name: archive
          image: {{ include "raftkv.image" (list . "client") }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command:
            - cltraft
            - archive
            - {{ quote $target }}
            - --keep-for={{ $archive.keepFor | default "168h" }}
            - --listen=0.0.0.0:7000
            {{- with $archive.maxSize }}
            - --max-size={{ include "raftkv.mebibytes" . }}MiB
            {{- end }}
          ports:
            - name: probes
              containerPort: 7000
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            periodSeconds: 5
            timeoutSeconds: 3
          {{- include "raftkv.clientEnv" . | nindent 10 }}
            {{- if and $s3.url (or $s3.existingSecret (not $s3.serviceAccountName)) }}
            - secretRef:
                name: {{ required "archive.s3.url needs archive.s3.existingSecret, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or archive.s3.serviceAccountName" $s3.existingSecret }}
            {{- end }}
          env:
            - name: MISUBDOMINIODNS
              value: {{ $name }}-service.{{ .Release.Namespace }}.svc.{{ $domain }}
            - name: RAFTKV_REPLICAS
              value: {{ include "raftkv.founders" . | quote }}
            {{- with include "raftkv.clientVariables" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- if .Values.tls.enabled }}
            # A container reads the ConfigMap only when it starts. This line replaces the pod when TLS is turned on.
            - name: RAFTKV_TLS_CA
              value: /tls/ca.crt
            {{- end }}
            {{- with $s3.region }}
            - name: AWS_REGION
              value: {{ quote . }}
            {{- end }}
            {{- with $s3.endpoint }}
            - name: AWS_ENDPOINT_URL
              value: {{ quote . }}
            {{- end }}
            {{- if $s3.existingCaSecret }}
            - name: AWS_CA_BUNDLE
              value: /s3-ca/ca.crt
            {{- end }}
            {{- with $s3.proxy }}
            - name: HTTPS_PROXY
              value: {{ quote . }}
            {{- end }}
          {{- with include "raftkv.passwordProbe" . }}
          {{- . | nindent 10 }}
          {{- end }}
          # The request is for archiving. The limit adds a restore, which needs twice the memory of the data.
          resources:
            requests:
              cpu: 50m
              memory: 128Mi
            limits:
              memory: {{ include "raftkv.mebibytes" .Values.resources.limits.memory | mul 2 | add 128 }}Mi
          securityContext:
            {{- include "raftkv.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- with include "raftkv.passwordMount" . }}
            {{- . | nindent 12 }}
            {{- end }}
            - name: tmp
              mountPath: /tmp
            - name: tls
              mountPath: /tls
              readOnly: true
            {{- if $s3.existingCaSecret }}
            - name: s3-ca
              mountPath: /s3-ca
              readOnly: true
            {{- end }}
            {{- if not $s3.url }}
            # The whole claim has the archives of earlier clusters. The subPath makes the kubelet create this one's.
            - name: archives
              mountPath: /archives
            - name: archives
              mountPath: {{ $target }}
              subPath: {{ base $target | quote }}
            {{- end }}
      volumes:
        {{- with include "raftkv.passwordVolume" . }}
        {{- . | nindent 8 }}
        {{- end }}
        - name: tmp
          emptyDir: {}
        {{- include "raftkv.clientTls" . | nindent 8 }}
        {{- with $s3.existingCaSecret }}
        - name: s3-ca
          secret:
            secretName: {{ quote . }}
            items:
              - key: ca.crt
                path: ca.crt
        {{- end }}
        {{- if not $s3.url }}
        - name: archives
          persistentVolumeClaim:
            claimName: {{ $name }}-archive
        {{- end }}
{{- if and (not $s3.url) (include "raftkv.isOurs" (list . "PersistentVolumeClaim" (print $name "-archive"))) }}
---
{{ include "raftkv.claim" (list . "raftkv.archiveClaim") }}
{{- end }}
{{- end }}

{{- define "raftkv.archiveClaim" -}}
{{- $claim := print (include "raftkv.name" .) "-archive" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- $annotations := set (include "raftkv.keep" . | fromYaml) "raftkv/directory" (include "raftkv.archiveTarget" . | base) }}
  {{- include "raftkv.metadata" (list . $claim $claim $annotations) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.archive.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.archive.size | default "20Gi" }}
{{- end }}
