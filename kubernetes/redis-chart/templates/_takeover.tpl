{{/* Not empty if the nodes run. Their pods outlive the StatefulSet while the volumes grow. Takes CONTEXT. */}}
{{- define "raftkvRedis.clusterExists" -}}
{{- $name := include "raftkv.name" . }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}yes
{{- else }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- if and (regexMatch (printf "^%s-[0-9]+$" $name) .metadata.name) (not .metadata.deletionTimestamp) }}yes{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Not empty if Argo CD or `helm template` renders a takeover. They cannot see whether it has happened already. */}}
{{- define "raftkvRedis.takesOverWithoutHooks" -}}
{{- if and .Values.takeover.claim (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "")) }}yes{{ end }}
{{- end }}

{{/* Refuses the values that are harmless in a new release, but not while Redis is replaced. (list . CONTEXT) */}}
{{- define "raftkvRedis.checkSwap" -}}
{{- $root := index . 0 }}
{{- $values := (index . 1).Values }}
{{- $kind := (include "raftkvRedis.master" $root | fromYaml).kind | default "" }}
{{- if and (eq $kind "Deployment") (not $values.storage.ephemeral) }}
{{- fail (printf "master.kind of %s is refused: the upgrade would delete the claim of Redis's Deployment. Keep that claim as docs/guides/swap-the-chart.md says, and remove the value" $root.Chart.Name) }}
{{- end }}
{{- range (lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace "").items }}
{{- $given := .metadata.annotations | default dict }}
{{- $isDeleted := and (eq (get $given "meta.helm.sh/release-name") $root.Release.Name) (ne (get $given "helm.sh/resource-policy") "keep") }}
{{- if and $isDeleted (regexMatch (printf "^(redis|valkey)-data-%s-(master|primary)$" (include "raftkvRedis.name" $root)) .metadata.name) }}
{{- fail (printf "the upgrade would delete the claim of Redis. First run: kubectl annotate pvc %s helm.sh/resource-policy=keep" .metadata.name) }}
{{- end }}
{{- end }}
{{- range $key := list "helm.sh/hook" "argocd.argoproj.io/hook" }}
{{- if get $values.commonAnnotations $key }}
{{- fail (printf "%s in commonAnnotations of %s is refused: the nodes would not start, or not after the takeover. See docs/guides/swap-the-chart.md" $key $root.Chart.Name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The job and the check pass the same policies. The sidecar of a service mesh would never end. (list . CONTEXT APP) */}}
{{- define "raftkvRedis.takeoverPodMetadata" -}}
{{- $values := (index . 1).Values }}
{{- $client := print (include "raftkvRedis.name" (index . 0)) "-client" }}
{{- $labels := dict "app" (index . 2) $client "true" "sidecar.istio.io/inject" "false" -}}
labels: {{- merge $labels ($values.commonLabels | default dict) | toYaml | nindent 2 }}
annotations: {linkerd.io/inject: disabled}
{{- end }}

{{/*
The spec of a pod that runs takeover.sh with the nodes' image, user, resources and settings. A check writes to a
scratch volume. (list . CONTEXT IS_CHECK)
*/}}
{{- define "raftkvRedis.takeoverPod" -}}
{{- $root := index . 0 }}
{{- $raftkv := index . 1 }}
{{- $isCheck := index . 2 }}
{{- $values := $raftkv.Values }}
{{- $name := include "raftkv.name" $raftkv }}
{{- $claim := $root.Values.takeover.claim }}
{{- $master := include "raftkvRedis.master" $root | fromYaml }}
{{- /* The chart's own Secret exists before the upgrade only if Redis has a password. */}}
{{- $hasPassword := and $isCheck $root.Values.auth.enabled $root.Values.auth.existingSecret -}}
restartPolicy: Never
enableServiceLinks: false
automountServiceAccountToken: false
{{- include "raftkv.placement" $raftkv }}
{{- include "raftkvRedis.podFields" (list $root $raftkv) }}
{{- with $values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
affinity:
  nodeAffinity: {{ $values.affinity.nodeAffinity | default dict | toJson }}
  {{- if and $isCheck $claim }}
  # While Redis runs, only its machine can mount its volume.
  podAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          {{- $labels := merge dict $values.podLabels $values.commonLabels (include "raftkvRedis.labels" $root | fromYaml) }}
          matchLabels: {{ pick $labels "app.kubernetes.io/name" "app.kubernetes.io/instance" | toJson }}
          matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [master, primary]}]
  {{- end }}
securityContext:
  {{- include "raftkv.podSecurity" $raftkv | nindent 2 }}
containers:
  - name: takeover
    image: {{ $values.image.server }}
    imagePullPolicy: {{ $values.image.pullPolicy | default "IfNotPresent" }}
    command:
      - bash
      - -c
      - {{ $root.Files.Get "takeover.sh" | quote }}
      - takeover.sh
    args:
      - {{ ternary "" "/redis" (empty $claim) | quote }}
      - {{ $name }}-0
      - --data-dir=/data/{{ $name }}-0
      - --peers={{ $name }}-0={{ $name }}-0.{{ $name }}-service.{{ $root.Release.Namespace }}.svc.{{ include "raftkv.domain" $raftkv }}:6000
      {{- range include "raftkvRedis.flags" (list $root $raftkv) | fromYamlArray }}
      - {{ toJson . }}
      {{- end }}
    env:
      - name: RAFTKV_LISTEN
        value: 127.0.0.1:6000
      - name: RAFTKV_MEMORY_LIMIT
        valueFrom:
          resourceFieldRef:
            resource: limits.memory
      {{- if $isCheck }}
      - name: COPY
        value: /data/copy
      - name: CLUSTER_DOMAIN
        value: {{ include "raftkv.domain" $raftkv | quote }}
      {{- else }}
      - name: ADVICE
        value: "The release is unchanged. Scale Redis to 1. Before the next attempt: kubectl delete job/{{ $name }}-takeover pvc/data-{{ $name }}-0"
      {{- if include "raftkvRedis.takesOverWithoutHooks" $root }}
      {{- $isValkey := eq (include "raftkvRedis.product" $root) "valkey" }}
      - name: STOPPED_ADDRESS
        value: {{ include "raftkvRedis.name" $root }}-{{ ternary "primary" "master" $isValkey }}:{{ ternary $master.service.ports.valkey $master.service.ports.redis $isValkey }}
      {{- end }}
      {{- end }}
      {{- if $hasPassword }}
      - name: RAFTKV_REQUIREPASS_FILE
        value: /auth/password
      {{- else if and $isCheck $root.Values.auth.enabled }}
      - name: RAFTKV_REQUIREPASS
        valueFrom:
          secretKeyRef:
            name: {{ include "raftkv.passwordSecret" $raftkv }}
            key: {{ include "raftkv.passwordKey" $raftkv }}
            optional: true
      {{- end }}
      {{- with $values.env }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    resources: {{ toJson $values.resources }}
    securityContext:
      {{- include "raftkv.containerSecurity" $raftkv | nindent 6 }}
    volumeMounts:
      - name: data
        mountPath: /data
      {{- if $claim }}
      - name: claim-of-redis
        mountPath: /redis
        subPath: {{ $master.persistence.subPath | default "" | quote }}
        readOnly: true
      {{- end }}
      {{- if $hasPassword }}
      {{- include "raftkv.passwordMount" $raftkv | nindent 6 }}
      {{- end }}
      {{- with $values.extraVolumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
volumes:
  - name: data
    {{- if $isCheck }}
    emptyDir: {}
    {{- else }}
    persistentVolumeClaim:
      claimName: data-{{ $name }}-0
    {{- end }}
  {{- if $claim }}
  - name: claim-of-redis
    persistentVolumeClaim:
      claimName: {{ $claim }}
      readOnly: true
  {{- end }}
  {{- if $hasPassword }}
  {{- include "raftkv.passwordVolume" $raftkv | nindent 2 }}
  {{- end }}
  {{- with $values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
