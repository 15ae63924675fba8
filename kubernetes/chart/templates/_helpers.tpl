{{/*
An upgrade with --reuse-values has only the values of the earlier chart. So a value that was added after 0.4.0 may be
missing, and the template that reads it repeats its default.
*/}}

{{/*
The name of the StatefulSet, and the beginning of all other names. The default does not depend on the release's name:
the pods' names are the members' identities, and releases of 0.4.0 have volumes for raft-N.
*/}}
{{- define "raftkv.name" -}}
{{- $name := .Values.fullnameOverride | default "raft" }}
{{- if and .Values.nameOverride (not .Values.fullnameOverride) }}
{{- $name = ternary .Release.Name (print .Release.Name "-" .Values.nameOverride) (contains .Values.nameOverride .Release.Name) }}
{{- end }}
{{- /* A CronJob's name has at most 52 characters, and a Service's begins with a letter. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$" $name) }}
{{- fail (printf "the name %s must be a DNS label of at most 45 characters that begins with a letter: set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* The label `app` of the nodes, and the name and label of the demo client. Selectors cannot change. */}}
{{- define "raftkv.app" -}}
{{- $name := include "raftkv.name" . }}
{{- ternary "rep" (print $name "-node") (eq $name "raft") }}
{{- end }}

{{- define "raftkv.demo" -}}
{{- $name := include "raftkv.name" . }}
{{- ternary "client" (print $name "-demo") (eq $name "raft") }}
{{- end }}

{{- define "raftkv.demoApp" -}}
{{- $demo := include "raftkv.demo" . }}
{{- ternary "cliente" $demo (eq $demo "client") }}
{{- end }}

{{- define "raftkv.domain" -}}
{{- .Values.clusterDomain | default "cluster.local" }}
{{- end }}

{{/* The metadata of an object. APP may be empty. (list . NAME APP [ANNOTATIONS [LABELS]]) */}}
{{- define "raftkv.metadata" -}}
{{- $values := (index . 0).Values }}
{{- $given := concat . (list dict dict) }}
{{- $labels := merge dict (index $given 4 | default dict) ($values.commonLabels | default dict) }}
{{- with index . 2 }}{{ $_ := set $labels "app" . }}{{ end -}}
name: {{ index . 1 }}
{{- /* `helm template | kubectl apply` needs the namespace. The plain manifests are rendered for `default`, and have none. */}}
{{- if ne (index . 0).Release.Namespace "default" }}
namespace: {{ (index . 0).Release.Namespace | quote }}
{{- end }}
{{- with $labels }}
labels: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with merge dict (index $given 3) ($values.commonAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Continues a pod's `labels`, and adds its annotations. (list . ANNOTATIONS) */}}
{{- define "raftkv.podMetadata" -}}
{{- $values := (index . 0).Values }}
{{- $lines := list }}
{{- with omit (merge dict ($values.podLabels | default dict) ($values.commonLabels | default dict)) "raftkv-access" }}
{{- $lines = append $lines (toYaml . | indent 2) }}
{{- end }}
{{- with merge dict ($values.podAnnotations | default dict) ($values.commonAnnotations | default dict) (index . 1) }}
{{- $lines = append $lines (dict "annotations" . | toYaml) }}
{{- end }}
{{- join "\n" $lines }}
{{- end }}

{{/* Annotations of an object that has to outlive the release, as the nodes' volumes do. */}}
{{- define "raftkv.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
{{- end }}

{{/*
A Secret with one key, whose value is random unless it is given. A random one is rendered only if Helm sees the
cluster, where even an empty list is an object. `helm template` and Argo CD would replace it at every rendering.
(list . NAME KEY VALUE)
*/}}
{{- define "raftkv.secret" -}}
{{- $root := index . 0 }}
{{- $name := index . 1 }}
{{- $key := index . 2 }}
{{- $value := index . 3 | default "" | b64enc }}
{{- if and (not $value) (include "raftkv.isOurs" (list $root "Secret" $name)) (lookup "v1" "Secret" $root.Release.Namespace "") }}
{{- $value = lookup "v1" "Secret" $root.Release.Namespace $name | dig "data" $key (randAlphaNum 64 | b64enc) }}
{{- end }}
{{- if $value }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "raftkv.metadata" (list $root $name (include "raftkv.app" $root) (include "raftkv.keep" . | fromYaml)) | nindent 2 }}
data:
  {{ $key }}: {{ quote $value }}
{{- end }}
{{- end }}

{{/* The size of a node's volume. A StatefulSet's cannot change, so the default is only for a new one. */}}
{{- define "raftkv.volumeSize" -}}
{{- $size := "4Gi" }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "raftkv.name" .) }}
{{- range dig "spec" "volumeClaimTemplates" list $set }}{{ $size = .spec.resources.requests.storage }}{{ end }}
{{- .Values.storage.size | default $size }}
{{- end }}

{{/* A quantity of Kubernetes, such as 1.5Gi or 500M, in whole MiB. */}}
{{- define "raftkv.mebibytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- $bytes := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- divf (mulf (trimSuffix $unit (toString .)) (get $bytes $unit | default 1)) 1048576 | int }}
{{- end }}

{{- define "raftkv.archiveTarget" -}}
{{- (.Values.archive.s3).url | default (print "/archives/" (.Values.archive.directory | default "main")) }}
{{- end }}

{{- define "raftkv.startClaim" -}}
{{- .Values.startFrom.claim | default (print (include "raftkv.name" .) "-backups") }}
{{- end }}

{{/* Refuses what would harm a running cluster. These checks need to see that cluster. */}}
{{- define "raftkv.checks" -}}
{{- $name := include "raftkv.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" .Release.Name $set }}
{{- if ne $owner .Release.Name }}
{{- fail (printf "the release %s has a cluster named %s in this namespace: set fullnameOverride to another name" $owner $name) }}
{{- end }}
{{- /* A parent chart may have several clusters, and may add one. */}}
{{- if and .Release.IsUpgrade (not $set) (not (contains "/charts/" .Template.BasePath)) }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
{{- fail (printf "the name %s would replace the cluster %s by an empty one: set fullnameOverride=%s" $name .metadata.name .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $secret := .Values.clusterSecret }}
{{- $isOptional := or $secret.optional (contains "RAFTKV_CLUSTER_SECRET_OPTIONAL" (toJson .Values.env)) }}
{{- if and $secret.enabled (not $isOptional) (gt (dig "status" "readyReplicas" 0 $set | int) 1) }}
{{- if not (contains "RAFTKV_CLUSTER_SECRET_FILE" (toJson $set.spec)) }}
{{- fail "the running nodes have no cluster secret: upgrade with clusterSecret.optional=true first, and with false after that roll-out" }}
{{- end }}
{{- end }}
{{- $hasVolumes := ne (include "raftkv.volumes" .) "0" }}
{{- $auth := .Values.auth | default dict }}
{{- if and (kindIs "invalid" $auth.enabled) (not (or $auth.password $auth.existingSecret)) }}
{{- $runsOpen := and $set (not (contains "/auth/password" (toJson $set.spec))) }}
{{- $wasOpen := and (not $set) $hasVolumes (not (lookup "v1" "Secret" .Release.Namespace (print $name "-auth"))) }}
{{- if or $runsOpen $wasOpen }}
{{- fail "the cluster has no password from this chart, and a new one would shut out its clients: set auth.enabled=true, or keep it as it is with auth.enabled=false,protectedMode=false" }}
{{- end }}
{{- end }}
{{- /* The password is in the cluster's data, so it outlives the values and the release. */}}
{{- if not (or (include "raftkv.passwordSecret" .) (lookup "v1" "Secret" .Release.Namespace (print $name "-user"))) }}
{{- if contains "/auth/password" (toJson $set.spec) }}
{{- fail (printf "the cluster would keep its password, and shut out the chart's pods: keep the auth values, or create the Secret %s-user as \"Remove the password\" in docs/guides/kubernetes.md says" $name) }}
{{- else if and (not $set) $hasVolumes (lookup "v1" "Secret" .Release.Namespace (print $name "-auth")) }}
{{- fail (printf "the volumes are of a cluster with a password: set auth.enabled=true, or delete the Secret %s-auth if it has none" $name) }}
{{- end }}
{{- end }}
{{- $archive := .Values.archive | default dict }}
{{- if and $archive.enabled (not ($archive.s3).url) (not $set) (not $hasVolumes) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print $name "-archive") }}
{{- $directory := dig "metadata" "annotations" "raftkv/directory" "" $claim }}
{{- if and (eq $directory ($archive.directory | default "main")) (eq (dig "status" "phase" "" $claim) "Bound") }}
{{- fail (printf "the directory %s of the claim %s-archive has the archive of an earlier cluster: set another archive.directory, or delete that claim" $directory $name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* How many pods it takes to use every volume that an earlier installation has left. */}}
{{- define "raftkv.volumes" -}}
{{- $count := 0 }}
{{- range $number := until (ternary 0 7 .Values.storage.ephemeral) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" (include "raftkv.name" $) $number) }}
{{- if and $claim (not $claim.metadata.deletionTimestamp) }}{{ $count = add1 $number }}{{ end }}
{{- end }}
{{- $count }}
{{- end }}

{{/*
The number that the values want, else that of the StatefulSet, else three. Volumes outlive their StatefulSet, and
each may belong to a voter, so a new StatefulSet gets a pod for each.
*/}}
{{- define "raftkv.replicas" -}}
{{- if .Values.replicas }}
{{- .Values.replicas | int }}
{{- else }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "raftkv.name" .) }}
{{- .spec.replicas | int }}
{{- else }}
{{- include "raftkv.volumes" . | int | max 3 }}
{{- end }}
{{- end }}
{{- end }}

{{/* Not empty if the claim of `startFrom` is known to allow only one machine at a time. */}}
{{- define "raftkv.startClaimIsExclusive" -}}
{{- if .Values.startFrom.file }}
{{- with lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "raftkv.startClaim" .) }}
{{- if not (or (has "ReadOnlyMany" .spec.accessModes) (has "ReadWriteMany" .spec.accessModes)) }}yes{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Who reads the backup of `startFrom`: the `pods` of the nodes, or one `job` before them (start.yaml). */}}
{{- define "raftkv.startBy" -}}
{{- if and (include "raftkv.startClaimIsExclusive" .) (not .Values.storage.ephemeral) }}job
{{- else if .Values.startFrom.file }}pods
{{- end }}
{{- end }}

{{/* A data directory belongs to a cluster of one name, so whoever writes one must know the nodes' setting. */}}
{{- define "raftkv.clusterName" -}}
{{- range .Values.env }}
{{- if eq .name "RAFTKV_CLUSTER" }}
{{- toYaml (list .) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The value `env`. A node knows its Services only by their default names, so RAFTKV_HTTP_HOSTS gets any others. */}}
{{- define "raftkv.nodeVariables" -}}
{{- $name := include "raftkv.name" . }}
{{- $variables := .Values.env | default list | deepCopy }}
{{- if ne $name "raft" }}
{{- $hosts := dict }}
{{- range $variables }}{{ if eq .name "RAFTKV_HTTP_HOSTS" }}{{ $hosts = . }}{{ end }}{{ end }}
{{- if not $hosts }}{{ $variables = append $variables (set $hosts "name" "RAFTKV_HTTP_HOSTS") }}{{ end }}
{{- if not (or $hosts.valueFrom (eq (toString $hosts.value) "*")) }}
{{- $names := list $hosts.value }}
{{- range list "clients" "leader" }}
{{- $short := printf "%s-%s.%s" $name . $.Release.Namespace }}
{{- $names = concat $names (list $short (print $short ".svc." (include "raftkv.domain" $))) }}
{{- end }}
{{- $_ := set $hosts "value" (compact $names | join ",") }}
{{- end }}
{{- end }}
{{- toYaml $variables }}
{{- end }}

{{/* Three nodes found the cluster, or as many as there are. More join by themselves. */}}
{{- define "raftkv.founders" -}}
{{- include "raftkv.replicas" . | int | default 3 | min 3 }}
{{- end }}

{{/* Empty if somebody else has made this object: Helm would refuse to install. (list . KIND NAME) */}}
{{- define "raftkv.isOurs" -}}
{{- $there := lookup "v1" (index . 1) (index . 0).Release.Namespace (index . 2) }}
{{- if or (not $there) (eq (index . 0).Release.Name (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $there)) }}yes{{ end }}
{{- end }}

{{/*
Renders the template of a claim that outlives the release, unless the claim is as wanted already. `--force-replace`
cannot replace a claim, because Kubernetes has filled in fields that must not change. Earlier versions of Helm cannot
roll back to an object that the present revision lacks, so they always get the claim. (list . TEMPLATE)
*/}}
{{- define "raftkv.claim" -}}
{{- $root := index . 0 }}
{{- $text := include (index . 1) $root }}
{{- $wanted := fromYaml $text }}
{{- $there := lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace $wanted.metadata.name }}
{{- $isAsWanted := deepEqual $there (mergeOverwrite (deepCopy $there) $wanted) }}
{{- if not (and $isAsWanted (semverCompare ">=4.2.0-0" $root.Capabilities.HelmVersion.Version)) }}
{{- $text }}
{{- end }}
{{- end }}

{{/* global.imageRegistry moves the chart's own images, which Chart.yaml lists, and none that the user has named. (list . KEY) */}}
{{- define "raftkv.image" -}}
{{- $root := index . 0 }}
{{- $image := get $root.Values.image (index . 1) }}
{{- $registry := ($root.Values.global).imageRegistry }}
{{- if and $registry (eq $image (index $root.Chart.Annotations (index . 1))) }}
{{- $image = splitList "/" $image | rest | join "/" | print (trimSuffix "/" $registry) "/" }}
{{- end }}
{{- with $root.Values.image.tag }}
{{- if contains "@" $image }}
{{- fail (printf "the digest of %s would override image.tag: remove one of them" $image) }}
{{- end }}
{{- /* Helm reads a number in a file as a float, and would print a long one with an exponent. */}}
{{- $image = print (regexReplaceAll ":[^:/]*$" $image "") ":" (ternary . (int64 .) (kindIs "string" .)) }}
{{- end }}
{{- $image }}
{{- end }}

{{/* The name of the nodes' ServiceAccount. */}}
{{- define "raftkv.account" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $account.name | default (ternary (include "raftkv.name" .) "default" (dig "create" true $account)) }}
{{- end }}

{{/* The port of the Service `raft-clients` for Redis clients. */}}
{{- define "raftkv.redisPort" -}}
{{- $port := (.Values.service).port | default 6379 | int }}
{{- if has $port (list 6000 6100 26379) }}
{{- fail (printf "the Service uses port %d for something else: set another service.port" $port) }}
{{- end }}
{{- $port }}
{{- end }}

{{/* For every pod. */}}
{{- define "raftkv.placement" -}}
{{- $secrets := .Values.image.pullSecrets | default list }}
{{- range (.Values.global).imagePullSecrets }}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- with uniq $secrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The value `affinity`, and the nodes' preference for different machines. */}}
{{- define "raftkv.affinity" -}}
{{- $affinity := .Values.affinity | default dict | deepCopy }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- $nodes := dict "matchLabels" (dict "app" (include "raftkv.app" .)) }}
{{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $nodes) }}
{{- $key := "preferredDuringSchedulingIgnoredDuringExecution" }}
{{- $_ := set $apart $key (append (get $apart $key | default list) $term) }}
{{- set $affinity "podAntiAffinity" $apart | toYaml }}
{{- end }}

{{/* The MiB that the data may take in a node, as in docs/guides/sizing.md. Takes the limit of memory. */}}
{{- define "raftkv.dataMebibytes" -}}
{{- sub (div (include "raftkv.mebibytes" . | mul 13) 16) 16 }}
{{- end }}

{{/* The files that programs of Kubernetes expect, for one container only. */}}
{{- define "raftkv.token" -}}
- name: token
  projected:
    sources:
      - serviceAccountToken:
          path: token
      - configMap:
          name: kube-root-ca.crt
          items:
            - key: ca.crt
              path: ca.crt
      - downwardAPI:
          items:
            - path: namespace
              fieldRef:
                fieldPath: metadata.namespace
{{- end }}

{{/* What cltraft needs with TLS and with users. Both may be missing. */}}
{{- define "raftkv.clientEnv" -}}
envFrom:
  # RAFTKV_TLS_CA, if the nodes speak TLS.
  - configMapRef:
      name: {{ include "raftkv.name" . }}-client-tls
      optional: true
  {{- if not (include "raftkv.passwordSecret" .) }}
  # RAFTKV_USER and RAFTKV_PASSWORD, if you have made users.
  - secretRef:
      name: {{ include "raftkv.name" . }}-user
      optional: true
  {{- end }}
{{- end }}

{{/* The Secret with the password of the user `default`. Empty if there is no password. */}}
{{- define "raftkv.passwordSecret" -}}
{{- $auth := .Values.auth | default dict }}
{{- if $auth.existingSecret }}{{ $auth.existingSecret }}
{{- else if or $auth.enabled $auth.password (kindIs "invalid" $auth.enabled) }}{{ include "raftkv.name" . }}-auth
{{- end }}
{{- end }}

{{- define "raftkv.passwordKey" -}}
{{- (.Values.auth).existingSecretPasswordKey | default "redis-password" }}
{{- end }}

{{- define "raftkv.passwordVolume" -}}
{{- with include "raftkv.passwordSecret" . -}}
- name: auth
  secret:
    secretName: {{ quote . }}
    items:
      - key: {{ include "raftkv.passwordKey" $ | quote }}
        path: password
{{- end }}
{{- end }}

{{- define "raftkv.passwordMount" -}}
{{- if include "raftkv.passwordSecret" . -}}
- name: auth
  mountPath: /auth
  readOnly: true
{{- end }}
{{- end }}

{{- define "raftkv.passwordProbe" -}}
{{- if include "raftkv.passwordSecret" . -}}
# The variable has the password of the container's start, and the file has the present one.
livenessProbe:
  exec:
    command:
      - sh
      - -c
      - test "$(cat /auth/password)" = "$(printf %s "$RAFTKV_PASSWORD")" || { echo the password has changed; exit 1; }
  periodSeconds: 5
  timeoutSeconds: 10
{{- end }}
{{- end }}

{{/* A variable with that password. (list . NAME) */}}
{{- define "raftkv.password" -}}
{{- if include "raftkv.passwordSecret" (index . 0) -}}
- name: {{ index . 1 }}
  valueFrom:
    secretKeyRef:
      name: {{ include "raftkv.passwordSecret" (index . 0) }}
      key: {{ include "raftkv.passwordKey" (index . 0) }}
{{- end }}
{{- end }}

{{/* The variables of cltraft that the default values do not need. */}}
{{- define "raftkv.clientVariables" -}}
{{- $name := include "raftkv.name" . }}
{{- $prefix := ternary "" (printf "- name: RAFTKV_PREFIX\n  value: %q" $name) (eq $name "raft") }}
{{- list $prefix (include "raftkv.password" (list . "RAFTKV_PASSWORD")) | compact | join "\n" }}
{{- end }}

{{- define "raftkv.clientTls" -}}
- name: tls
  secret:
    secretName: {{ include "raftkv.name" . }}-tls
    optional: true
    items:
      - key: ca.crt
        path: ca.crt
{{- end }}

{{/* A security context. `enabled: false` leaves it to the platform, as in Bitnami's charts. */}}
{{- define "raftkv.securityContext" -}}
{{- $context := dict }}
{{- range $key, $value := omit . "enabled" }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $context $key $value }}{{ end }}
{{- end }}
{{- ternary $context dict (dig "enabled" true .) | toYaml }}
{{- end }}

{{- define "raftkv.podSecurity" -}}
{{- $context := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- $context = merge $context (dict "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch") }}
{{- range $key, $value := .Values.podSecurityContext }}{{ $_ := set $context $key $value }}{{ end }}
{{- include "raftkv.securityContext" $context }}
{{- end }}

{{- define "raftkv.containerSecurity" -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- range list .Values.containerSecurityContext .Values.securityContext }}
{{- range $key, $value := . }}{{ $_ := set $context $key $value }}{{ end }}
{{- end }}
{{- include "raftkv.securityContext" $context }}
{{- end }}

{{- define "raftkv.egress" -}}
# DNS to any address, because many clusters have a cache on each machine.
- ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
# The Kubernetes API. It is no pod, so only its usual ports can be named.
- ports:
    - port: 443
      protocol: TCP
    - port: 6443
      protocol: TCP
    - port: 8443
      protocol: TCP
{{- end }}
