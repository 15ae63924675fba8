{{- $name := include "raftkv.name" . -}}
{{- $auth := .Values.auth | default dict }}
{{- if and .Values.clusterSecret.enabled .Values.clusterSecret.generate }}
{{- include "raftkv.secret" (list . (print $name "-cluster") "secret" "") }}
{{- end }}
{{- if and (or $auth.enabled $auth.password) (not $auth.existingSecret) }}
{{- include "raftkv.secret" (list . (include "raftkv.passwordSecret" .) (include "raftkv.passwordKey" .) $auth.password) }}
{{- end }}
