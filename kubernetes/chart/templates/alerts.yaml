{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- if .Values.prometheus.alerts }}
{{- $alerts := regexReplaceAll `\braft-(backup|archive|\[0-9\])` (.Files.Get "alerts/alerts.yaml") (print $name "-${1}") | fromYaml }}
{{- /* The PodMonitor's labels are known, so this alert also fires for a cluster that has never answered. */}}
{{- range (first $alerts.spec.groups).rules }}
{{- if and $.Values.prometheus.podMonitor (eq .alert "RaftkvGone") }}
{{- $_ := set . "expr" (printf `absent(raftkv_build_info{namespace=%q, pod=~"%s-[0-9]+"})` $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- $metadata := include "raftkv.metadata" (list . $name $app dict .Values.prometheus.labels) | fromYaml }}
{{- toYaml (set $alerts "metadata" $metadata) }}
{{- end }}
