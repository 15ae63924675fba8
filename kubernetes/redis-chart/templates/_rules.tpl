{{/* Adds each value below PATH to the dict FLAT, under its dotted path. (list FLAT PATH VALUES) */}}
{{- define "raftkvRedis.flatten" -}}
{{- range $key, $value := index . 2 }}
{{- if kindIs "map" $value }}
{{- include "raftkvRedis.flatten" (list (index $ 0) (print (index $ 1) $key ".") $value) }}
{{- else }}
{{- $_ := set (index $ 0) (print (index $ 1) $key) $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Applies rules.yaml: fails with all refused values, or lists those without effect. */}}
{{- define "raftkvRedis.withoutEffect" -}}
{{- $flat := dict }}
{{- include "raftkvRedis.flatten" (list $flat "" .Values) }}
{{- /* Templates cannot read values.yaml under that name, so defaults.yaml is a link to it. */}}
{{- $defaults := dict }}
{{- include "raftkvRedis.flatten" (list $defaults "" (.Files.Get "defaults.yaml" | fromYaml)) }}
{{- range $path, $default := $defaults }}
{{- if eq (get $flat $path | toString) (toString $default) }}{{ $_ := unset $flat $path }}{{ end }}
{{- end }}
{{- $rules := .Files.Get "rules.yaml" | fromYamlArray }}
{{- $refused := list }}
{{- $withoutEffect := list }}
{{- range $path, $value := $flat }}
{{- $found := dict }}
{{- $asMaster := regexReplaceAll `^primary\.` $path "master." }}
{{- range $rule := $rules }}
{{- if and (not $found) (regexMatch (printf `^(%s)(\.|$)` (join "|" $rule.paths)) $asMaster) }}
{{- if or (and $rule.when (regexMatch $rule.when (toJson $value))) (and (not $rule.when) $value) }}{{ $found = $rule }}{{ end }}
{{- end }}
{{- end }}
{{- if $found.refuse }}
{{- $refused = append $refused (printf "%s is refused: %s" $path $found.refuse) }}
{{- else if and $value (or (not $found) (hasKey $found "effect")) }}
{{- $withoutEffect = append $withoutEffect $path }}
{{- end }}
{{- end }}
{{- with $refused }}
{{- fail (printf "in the values of %s:\n%s" $.Chart.Name (join "\n" .)) }}
{{- end }}
{{- join ", " $withoutEffect }}
{{- end }}

{{/* Helm applies the schema of raftkv's chart only to that chart. This refuses unknown names. (list PATH VALUES SCHEMA) */}}
{{- define "raftkvRedis.checkNames" -}}
{{- $schema := index . 2 }}
{{- if eq (toJson $schema.additionalProperties) "false" }}
{{- range $key, $value := index . 1 }}
{{- $path := print (index $ 0) "." $key }}
{{- if not (hasKey $schema.properties $key) }}{{ fail (printf "%s is no value of raftkv's chart" $path) }}{{ end }}
{{- include "raftkvRedis.checkNames" (list $path $value (get $schema.properties $key)) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses what Kubernetes would refuse, or a node would exit for. Takes the context of raftkv's chart. */}}
{{- define "raftkvRedis.checkPod" -}}
{{- $limit := .Values.resources.limits.memory }}
{{- if lt (include "raftkv.mebibytes" $limit | int) 96 }}
{{- fail (printf "resources.limits.memory is refused: a node needs 96Mi, and has %v" $limit) }}
{{- end }}
{{- $volumes := list "data" }}
{{- range .Values.extraVolumes }}{{ $volumes = append $volumes .name }}{{ end }}
{{- range .Values.extraVolumeMounts }}
{{- if not (has .name $volumes) }}
{{- fail (printf "extraVolumeMounts is refused: the volume %s is not in extraVolumes" .name) }}
{{- else if has (clean .mountPath) (list "/data" "/auth" "/redis") }}
{{- fail (printf "extraVolumeMounts is refused: the chart mounts %s itself" .mountPath) }}
{{- end }}
{{- end }}
{{- end }}
