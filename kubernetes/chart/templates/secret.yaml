{{- $name := include "raftkv.name" . -}}
{{- $auth := .Values.auth | default dict }}
{{- if and .Values.clusterSecret.enabled .Values.clusterSecret.generate }}
{{- include "raftkv.secret" (list . (print $name "-cluster") "secret" "") }}
{{- end }}
{{- if and (include "raftkv.passwordSecret" .) (not $auth.existingSecret) }}
{{- include "raftkv.secret" (list . (include "raftkv.passwordSecret" .) (include "raftkv.passwordKey" .) $auth.password) }}
{{- end }}
