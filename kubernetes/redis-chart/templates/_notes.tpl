{{- define "raftkvRedis.notes" -}}
{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) }}
{{- $name := include "raftkvRedis.name" . -}}
The Services {{ $name }}-master and {{ $name }}-primary lead to the StatefulSet {{ include "raftkv.name" $raftkv }}.
Each of its nodes takes writes, holds all data, and has a memory limit of {{ $raftkv.Values.resources.limits.memory }}.
{{- if not (include "raftkvRedis.givenFlags" . | fromYamlArray | join " " | regexMatch `(?i)--appendfsync[\s="']+(everysec|no)`) }}
The nodes sync every write. `appendfsync everysec` in commonConfiguration is faster: see docs/guides/swap-the-chart.md.
{{- end }}
{{- with (include "raftkvRedis.master" . | fromYaml).disableCommands }}
These commands are disabled: {{ join ", " . }}.
{{- end }}
{{- if and .Release.IsUpgrade (include "raftkvRedis.clusterExists" $raftkv) }}

The feature level rises by itself. Lower it before you roll back to the previous release: cltraft member level 13
{{- end }}
{{- with include "raftkvRedis.withoutEffect" . }}

These values have no effect on the nodes: {{ . }}.
{{- end }}
{{- with include "raftkvRedis.loweredMaxmemory" (list . $raftkv) }}

WARNING: maxmemory is lowered to {{ . }}mb, which is all that fits into the nodes' limit of memory. Raise that limit.
{{- end }}
{{- if not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") }}
{{- if .Values.takeover.claim }}

WARNING: no node runs while takeover.claim is set. Replace it with takeover.skip=true once the job {{ include "raftkv.name" $raftkv }}-takeover is complete.
{{- end }}
{{- if and .Values.auth.enabled (not (include (print .Template.BasePath "/access.yaml") . | contains "kind: Secret")) (not .Values.auth.existingSecret) }}

WARNING: there is no password, and a random one would change at each rendering. Set auth.existingSecret or auth.password.
{{- end }}
{{- end }}
{{- if and (not .Values.auth.enabled) (or .Values.auth.password .Values.auth.existingSecret) }}

WARNING: auth.enabled is false, so the password has no effect.
{{- end }}
{{- range regexFindAll `WARNING:.*(\n.+)*` (include "raftkvRedis.render" (list $raftkv "raftkv/templates/NOTES.txt")) -1 }}

{{ replace `volumes" in docs/guides/kubernetes.md` `volumes" in docs/guides/swap-the-chart.md` . }}
{{- end }}
{{- end }}
