{{- $name := include "raftkv.name" . -}}
{{- $domain := include "raftkv.domain" . -}}
{{- if .Values.backup.enabled -}}
# Writes a backup, verifies it, and removes the oldest. docs/guides/kubernetes.md says how to restore one.
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-backup") (print $name "-backup")) | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # If the leader ends meanwhile, a backup has to begin again.
      backoffLimit: 3
      # One that hangs would keep all later ones from starting.
      activeDeadlineSeconds: 7200
      template:
        metadata:
          labels:
            app: {{ $name }}-backup
            raftkv-access: "true"
          {{- with include "raftkv.podMetadata" (list . dict) }}
          {{- . | nindent 10 }}
          {{- end }}
        spec:
          {{- with include "raftkv.placement" . }}
          {{- . | nindent 10 }}
          {{- end }}
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            {{- include "raftkv.podSecurity" . | nindent 12 }}
          {{ if .Values.backup.upload }}initContainers{{ else }}containers{{ end }}:
            - name: backup
              image: {{ include "raftkv.image" (list . "client") }}
              {{- with .Values.image.pullPolicy }}
              imagePullPolicy: {{ . }}
              {{- end }}
              command: [cltraft, backup, --keep, {{ .Values.backup.keep | quote }}, /backups]
              {{- include "raftkv.clientEnv" . | nindent 14 }}
              env:
                - name: NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: MISUBDOMINIODNS # the whole name, which certificates have
                  value: {{ $name }}-service.$(NAMESPACE).svc.{{ $domain }}
                {{- with include "raftkv.clientVariables" . }}
                {{- . | nindent 16 }}
                {{- end }}
              # A backup holds one key in memory at a time, and one key may fill the store.
              resources:
                requests:
                  cpu: 50m
                  memory: 64Mi
                limits:
                  memory: {{ .Values.resources.limits.memory }}
              securityContext:
                {{- include "raftkv.containerSecurity" . | nindent 16 }}
              volumeMounts:
                - name: backups
                  mountPath: /backups
                - name: tls
                  mountPath: /tls
                  readOnly: true
          {{- with .Values.backup.upload }}
          containers:
            - {{- toYaml . | nindent 14 }}
          {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $name }}-backups
            {{- include "raftkv.clientTls" . | nindent 12 }}
{{- end }}
