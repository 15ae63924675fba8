{{- /*
redis_exporter, with the Service and the monitors under Bitnami's names. Each node reports the sums of all nodes, so an
exporter in each pod would count everything three times. An exporter that fails would also make its node unready.
*/}}
{{- if .Values.metrics.enabled }}
{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) }}
{{- /* Bitnami's examples of rules call a template of its library. */}}
{{- $metrics := tpl (toYaml .Values.metrics | replace "common.names.fullname" "raftkvRedis.name") . | fromYaml }}
{{- $base := include "raftkvRedis.name" . }}
{{- $name := print $base "-metrics" }}
{{- $labels := set (include "raftkvRedis.labels" . | fromYaml) "app.kubernetes.io/component" "metrics" }}
{{- $port := int $metrics.containerPorts.http }}
{{- $hasTls := $raftkv.Values.tls.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "raftkv.metadata" (list $raftkv $name $name dict $labels) | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels:
      app: {{ $name }}
  template:
    metadata:
      {{- $own := dict "app" $name (print $base "-client") "true" }}
      labels: {{- merge $own ($metrics.podLabels | default dict) $labels $raftkv.Values.commonLabels | toYaml | nindent 8 }}
      annotations: {{ merge dict ($metrics.podAnnotations | default dict) $raftkv.Values.commonAnnotations | toJson }}
    spec:
      {{- $placement := deepCopy $raftkv.Values }}
      {{- range $metrics.image.pullSecrets }}
      {{- $_ := set $placement.image "pullSecrets" (append $placement.image.pullSecrets (ternary (dict "name" .) . (kindIs "string" .))) }}
      {{- end }}
      {{- include "raftkv.placement" (dict "Values" $placement) | nindent 6 }}
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "raftkv.podSecurity" $raftkv | nindent 8 }}
      containers:
        - name: metrics
          {{- $image := $metrics.image }}
          {{- $tag := $image.tag | default (ternary "1.76.0-debian-12-r0" "v1.76.0" (contains "bitnami" $image.repository)) }}
          {{- /* Values often pin only the tag, as Bitnami's repository spells it. */}}
          {{- if eq $image.repository "oliver006/redis_exporter" }}
          {{- $tag = regexReplaceAll `^([0-9.]+)(-debian-.*)?$` (toString $tag) "v${1}" }}
          {{- end }}
          image: {{ list ((.Values.global).imageRegistry | default $image.registry) $image.repository | compact | join "/" }}
            {{- with $image.digest }}@{{ . }}{{ else }}:{{ $tag }}{{ end }}
          imagePullPolicy: {{ $image.pullPolicy | default "IfNotPresent" }}
          {{- with $metrics.command }}
          command: {{ toJson . }}
          {{- end }}
          args:
            - --web.listen-address=:{{ $port }}
            {{- range $flag, $value := $metrics.extraArgs }}
            - {{ printf "--%s=%v" $flag $value | quote }}
            {{- end }}
          env:
            - name: REDIS_ADDR
              value: redis{{ if $hasTls }}s{{ end }}://{{ include "raftkv.name" $raftkv }}-clients:{{ include "raftkv.redisPort" $raftkv }}
            {{- include "raftkv.password" (list $raftkv "REDIS_PASSWORD") | nindent 12 }}
            {{- if $hasTls }}
            - name: REDIS_EXPORTER_TLS_CA_CERT_FILE
              value: /tls/ca.crt
            {{- end }}
            {{- with $metrics.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: {{ $port }}
          readinessProbe:
            tcpSocket: {port: metrics}
          resources: {{ $metrics.resources | default (dict "requests" (dict "cpu" "10m" "memory" "32Mi") "limits" (dict "memory" "192Mi")) | toJson }}
          securityContext:
            {{- $context := pick $raftkv.Values "containerSecurityContext" }}
            {{- $given := $metrics.containerSecurityContext | default dict }}
            {{- if include "raftkvRedis.platformChoosesUser" . }}{{ $given = omit $given "runAsUser" "runAsGroup" }}{{ end }}
            {{- include "raftkv.containerSecurity" (dict "Values" (set $context "securityContext" $given)) | nindent 12 }}
          {{- $mounts := ternary (list (dict "name" "tls" "mountPath" "/tls" "readOnly" true)) list $hasTls }}
          volumeMounts: {{ concat $mounts ($metrics.extraVolumeMounts | default list) | default list | toJson }}
      {{- $volumes := ternary (include "raftkv.clientTls" $raftkv | fromYamlArray) list $hasTls }}
      volumes: {{ concat $volumes ($metrics.extraVolumes | default list) | default list | toJson }}

{{- if $metrics.service.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "raftkv.metadata" (list $raftkv $name $name ($metrics.service.annotations | default dict) $labels) | nindent 2 }}
spec:
  {{- with $metrics.service.clusterIP }}
  clusterIP: {{ . }}
  {{- end }}
  selector:
    app: {{ $name }}
  ports:
    - name: http-metrics
      port: {{ $metrics.service.ports.http }}
      protocol: TCP
      targetPort: metrics
{{- end }}

{{- if $raftkv.Values.networkPolicy }}
{{- $policy := .Values.networkPolicy.metrics }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "raftkv.metadata" (list $raftkv $name $name) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app: {{ $name }}
  policyTypes: [Ingress, Egress]
  # As in Bitnami's policy. In a namespace that denies all by default, the exporter would not reach the nodes.
  egress: [{}]
  ingress:
    - ports:
        - port: {{ $port }}
          protocol: TCP
      {{- if and (not $policy.allowExternal) (or $policy.ingressNSMatchLabels $policy.ingressNSPodMatchLabels) }}
      from:
        - namespaceSelector: {matchLabels: {{ $policy.ingressNSMatchLabels | default dict | toJson }}}
          podSelector: {matchLabels: {{ $policy.ingressNSPodMatchLabels | default dict | toJson }}}
      {{- end }}
{{- end }}

{{- range $kind, $given := dict "ServiceMonitor" $metrics.serviceMonitor "PodMonitor" $metrics.podMonitor "PrometheusRule" $metrics.prometheusRule }}
{{- if $given.enabled }}
{{- $metadata := include "raftkv.metadata" (list $raftkv $base $name dict (merge dict ($given.additionalLabels | default dict) $labels)) | fromYaml }}
{{- with $given.namespace }}{{ $_ := set $metadata "namespace" . }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: {{ $kind }}
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  {{- if eq $kind "PrometheusRule" }}
  groups:
    - name: {{ $base }}
      rules: {{- $given.rules | default list | toYaml | nindent 8 }}
  {{- else }}
  namespaceSelector:
    matchNames: [{{ quote $.Release.Namespace }}]
  selector:
    matchLabels:
      app: {{ $name }}
  {{- range $field := list "podTargetLabels" "sampleLimit" "targetLimit" }}
  {{- with get $given $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- $isOfService := eq $kind "ServiceMonitor" }}
  {{ ternary "endpoints" "podMetricsEndpoints" $isOfService }}:
    - port: {{ ternary "http-metrics" "metrics" $isOfService }}
      {{- $_ := set $given "relabelings" (concat ($given.relabelings | default list) ($given.relabellings | default list)) }}
      {{- range $field := list "interval" "scrapeTimeout" "honorLabels" "relabelings" "metricRelabelings" }}
      {{- with get $given $field }}
      {{ $field }}: {{ toJson . }}
      {{- end }}
      {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
