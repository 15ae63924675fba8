{{- $name := include "raftkv.name" . -}}
{{- $claim := print $name "-backups" }}
{{- /* Only if Helm sees the cluster. Otherwise every rendering would have this job. */}}
{{- if and .Values.backup.enabled (include "raftkv.isOurs" (list . "PersistentVolumeClaim" $claim)) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") }}
{{- if ne (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim | dig "status" "phase" "") "Bound" }}
# Many storage classes bind a claim only for its first pod, and `helm --wait` waits for that. The next upgrade removes this job.
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A job cannot change, so each revision has its own. */}}
  {{- include "raftkv.metadata" (list . (printf "%s-bind-%d" $name .Release.Revision) (print $name "-bind")) | nindent 2 }}
spec:
  template:
    metadata:
      labels:
        app: {{ $name }}-bind
      {{- with include "raftkv.podMetadata" (list . dict) }}
      {{- . | nindent 6 }}
      {{- end }}
    spec:
      {{- with include "raftkv.placement" . }}
      {{- . | nindent 6 }}
      {{- end }}
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "raftkv.podSecurity" . | nindent 8 }}
      containers:
        - name: bind
          image: {{ include "raftkv.image" (list . "client") }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command: [cltraft, --version]
          resources:
            requests:
              cpu: 10m
              memory: 16Mi
            limits:
              memory: 64Mi
          securityContext:
            {{- include "raftkv.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - name: backups
              mountPath: /backups
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ $claim }}
{{- end }}
{{- end }}
