{{- /* What applications expect: the Services, the Secret, and a way through the NetworkPolicy. */}}
{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) }}
{{- $name := include "raftkvRedis.name" . }}
{{- $app := include "raftkv.app" $raftkv }}

{{- /* Each Service is the Redis port of raftkv's Service for clients. An alias hides whether `master` or `primary` is dialed. */}}
{{- $headless := dict "clusterIP" "None" "ports" .Values.master.service.ports }}
{{- $services := dict "master" .Values.master.service "primary" .Values.primary.service "headless" $headless }}
{{- if eq .Values.architecture "replication" }}
{{- $_ := set $services "replicas" (pick (.Values.replica.service | default dict) "ports") }}
{{- else if ne .Values.architecture "standalone" }}
{{- fail (printf "architecture of %s is standalone or replication" .Chart.Name) }}
{{- end }}
{{- range $suffix, $given := $services }}
{{- $values := tpl (toYaml $given) $ | fromYaml }}
{{- /* The port has a name for each product, and the one that the user has not set has its default. */}}
{{- $_ := set $values "port" (without (list (int ($values.ports).redis) (int ($values.ports).valkey)) 0 6379 | first) }}
{{- $_ = set $values "nodePort" (coalesce ($values.nodePorts).redis ($values.nodePorts).valkey) }}
{{- $_ = set $values "trafficDistribution" $raftkv.Values.service.trafficDistribution }}
{{- $context := set (omit $raftkv "Values") "Values" (set (omit $raftkv.Values "service") "service" $values) }}
{{- $service := include "raftkvRedis.render" (list $context "raftkv/templates/clients.yaml") | fromYaml }}
{{- $_ = set $service.metadata "name" (print $name "-" $suffix) }}
{{- range $field, $value := pick $values "externalIPs" "internalTrafficPolicy" "sessionAffinity" "sessionAffinityConfig" }}
{{- if $value }}{{ $_ = set $service.spec $field $value }}{{ end }}
{{- end }}
{{- range $service.spec.ports }}
{{- if eq .name "redis" }}{{ $_ = set $service.spec "ports" (list (set . "name" (($values.portNames).redis | default "tcp-redis"))) }}{{ end }}
{{- end }}
---
{{ toYaml $service }}
{{- end }}

{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
{{- $global := .Values.global | default dict }}
{{- $password := coalesce ($global.redis).password ($global.valkey).password .Values.auth.password | default "" | toString | b64enc }}
{{- /* As in raftkv.secret, a password is random only if Helm sees the cluster. Redis's Secret has the same name. */}}
{{- if and (not $password) (lookup "v1" "Secret" .Release.Namespace "") }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $password = coalesce (get $old "redis-password") (get $old "valkey-password") (randAlphaNum 64 | b64enc) }}
{{- end }}
{{- if $password }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- $annotations := merge (include "raftkv.keep" . | fromYaml) (.Values.secretAnnotations | default dict) }}
  {{- include "raftkv.metadata" (list $raftkv $name $app $annotations) | nindent 2 }}
data:
  redis-password: {{ quote $password }}
  valkey-password: {{ quote $password }}
{{- end }}
{{- end }}

{{- if $raftkv.Values.networkPolicy }}
{{- $policy := .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "raftkv.metadata" (list $raftkv (print $name "-applications") $app) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app: {{ $app }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 6379
          protocol: TCP
      {{- if not $policy.allowExternal }}
      from:
        - podSelector:
            matchLabels:
              {{ $name }}-client: "true"
        {{- if or $policy.ingressNSMatchLabels $policy.ingressNSPodMatchLabels }}
        - {{ with $policy.ingressNSMatchLabels }}namespaceSelector: {matchLabels: {{ toJson . }}}{{ end }}
          podSelector: {matchLabels: {{ $policy.ingressNSPodMatchLabels | default dict | toJson }}}
        {{- end }}
      {{- end }}
    {{- with $policy.extraIngress }}
    {{- tpl (ternary . (toYaml .) (kindIs "string" .)) $ | nindent 4 }}
    {{- end }}
{{- end }}
