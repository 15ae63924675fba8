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
