{{- $name := include "raftkv.name" . -}}
{{- if and .Values.backup.enabled (include "raftkv.isOurs" (list . "PersistentVolumeClaim" (print $name "-backups"))) -}}
{{ include "raftkv.claim" (list . "raftkv.backupClaim") }}
{{- end }}

{{- define "raftkv.backupClaim" -}}
{{- $name := include "raftkv.name" . -}}
# The place of the backups. No kustomization has it, so `kubectl delete -k` does not remove them.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-backups") (print $name "-backup") (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.size }}
{{- end }}
