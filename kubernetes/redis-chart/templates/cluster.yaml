{{- /* All objects of raftkv's own chart. The nodes also get what that chart has no values for. */}}
{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) }}
{{- $master := include "raftkvRedis.master" . | fromYaml }}
{{- include "raftkvRedis.checkPod" $raftkv }}

{{- /* That chart refuses to replace a release's StatefulSet, unless it is a dependency. takeover.yaml guards Redis's. */}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
{{- if not (contains "MINOMBREPOD" (toJson .spec)) }}
{{- $_ := set $raftkv "Template" (dict "Name" $.Template.Name "BasePath" "/charts/") }}
{{- end }}
{{- end }}
{{- end }}

{{- range $path, $_ := .Files.Glob "raftkv/templates/*.yaml" }}
{{- $text := include "raftkvRedis.render" (list $raftkv $path) }}
{{- if eq (base $path) "statefulset.yaml" }}
{{- $set := fromYaml $text }}
{{- $pod := $set.spec.template }}
{{- $_ := merge $pod.metadata.labels (include "raftkvRedis.labels" $ | fromYaml) }}
{{- $_ = set (first $pod.spec.containers) "args" (include "raftkvRedis.flags" (list $ $raftkv) | fromYamlArray) }}
{{- with $master.topologySpreadConstraints }}{{ $_ = set $pod.spec "topologySpreadConstraints" . }}{{ end }}
{{- range $field, $value := include "raftkvRedis.podFields" (list $ $raftkv) | fromYaml }}
{{- if hasKey $pod.spec $field }}{{ $value = concat $value (get $pod.spec $field) }}{{ end }}
{{- $_ = set $pod.spec $field $value }}
{{- end }}
{{- /* Without Helm's hooks, nothing else keeps the nodes from starting empty before the job has run. */}}
{{- if include "raftkvRedis.takesOverWithoutHooks" $ }}{{ $_ = set $set.spec "replicas" 0 }}{{ end }}
{{- $text = toYaml $set }}
{{- end }}
---
{{ $text }}
{{- end }}

{{- range .Values.extraDeploy }}
---
{{ tpl (ternary . (toYaml .) (kindIs "string" .)) $ }}
{{- end }}
