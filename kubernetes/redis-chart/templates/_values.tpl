{{/* The beginning of all names that applications know. In a dependency, .Chart.Name is its alias. */}}
{{- define "raftkvRedis.name" -}}
{{- $own := .Values.nameOverride | default .Chart.Name }}
{{- $name := ternary .Release.Name (print .Release.Name "-" $own) (contains $own .Release.Name) }}
{{- .Values.fullnameOverride | default $name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* The chart whose place this one takes: `redis` or `valkey`. */}}
{{- define "raftkvRedis.product" -}}
{{- if or (contains "valkey" .Chart.Name) (omit .Values.primary "service" "containerPorts") }}valkey{{ else }}redis{{ end }}
{{- end }}

{{/* Applications' charts call these four, with the context of this chart. */}}
{{- define "redis.secretName" -}}
{{- tpl (.Values.auth.existingSecret | default "") . | default (include "raftkvRedis.name" .) }}
{{- end }}
{{- define "valkey.secretName" }}{{ include "redis.secretName" . }}{{ end }}
{{- define "redis.secretPasswordKey" }}{{ include "raftkvRedis.givenKey" . | default "redis-password" }}{{ end }}
{{- define "valkey.secretPasswordKey" }}{{ include "raftkvRedis.givenKey" . | default "valkey-password" }}{{ end }}

{{- define "raftkvRedis.givenKey" -}}
{{- if .Values.auth.existingSecret }}{{ tpl (.Values.auth.existingSecretPasswordKey | default "") . }}{{ end }}
{{- end }}

{{/* The values of `master` and `primary` as one. They may contain templates. */}}
{{- define "raftkvRedis.master" -}}
{{- tpl (mergeOverwrite (deepCopy .Values.master) (deepCopy .Values.primary) | toYaml) . }}
{{- end }}

{{- define "raftkvRedis.image" -}}
{{- $image := .Values.image }}
{{- if regexMatch `bitnami|^(library/)?redis$|^valkey/valkey$` $image.repository }}
{{- fail (printf "the image %s is not raftkv: set image.registry and image.repository of %s" $image.repository .Chart.Name) }}
{{- end }}
{{- list ((.Values.global).imageRegistry | default $image.registry) $image.repository | compact | join "/" }}
{{- with $image.digest }}@{{ . }}{{ else }}:{{ $image.tag | default $.Chart.AppVersion | toJson | trimAll `"` }}{{ end }}
{{- end }}

{{/* Redis's settings as flags of srvraft, which takes a whole line of redis.conf as one argument. */}}
{{- define "raftkvRedis.givenFlags" -}}
{{- $master := include "raftkvRedis.master" . | fromYaml }}
{{- $flags := list }}
{{- range list (tpl (.Values.commonConfiguration | default "") .) $master.configuration | compact | join "\n" | splitList "\n" }}
{{- if regexMatch `^\s*[^#\s]` . }}
{{- /* Kubernetes would expand $(NAME), and halve $$. */}}
{{- $flags = append $flags (regexReplaceAll `^(\S+)\s+` (trim .) "--${1} " | replace "$" "$$") }}
{{- end }}
{{- end }}
{{- range $master.disableCommands }}
{{- $flags = append $flags (printf `--rename-command %s ""` .) }}
{{- end }}
{{- $flags = concat $flags ($master.extraFlags | default list | toStrings) }}
{{- $ofTheChart := "port|bind|dir|dbfilename|appendfilename|appenddirname|include|daemonize|requirepass|tls-[a-z-]+" }}
{{- $unsupported := "replicaof|slaveof|min-(replicas|slaves)-to-write" }}
{{- range $flags }}
{{- with regexFind (printf `(?i)^--(%s|%s)([ =]|$)` $ofTheChart $unsupported) . }}
{{- fail (printf "the setting %s of %s is refused: see docs/guides/swap-the-chart.md" (trimAll "-= " .) $.Chart.Name) }}
{{- end }}
{{- end }}
{{- range regexFindAll `(?i)--loadmodule[ =]+\S+( +[^- ]\S*)*` (join " " $flags) -1 }}
{{- if not (regexMatch `^[^ =]+[ =]+["']?(\S*/)?(lib)?(rejson|redisearch)\.so["']?$` .) }}
{{- fail (printf "the setting loadmodule of %s is refused, except for rejson.so and redisearch.so without arguments" $.Chart.Name) }}
{{- end }}
{{- end }}
{{- with regexFind `(?i)--rename-command[ =]+\S+ +["']?[^-"' ]` (join " " $flags) }}
{{- fail (printf "rename-command of %s is refused: it can only disable a command, with \"\"" $.Chart.Name) }}
{{- end }}
{{- $writable := list "/data/" "/dev/" }}
{{- range concat ($master.extraVolumeMounts | default list) (.Values.raftkv.extraVolumeMounts | default list) }}
{{- $writable = append $writable (clean .mountPath) }}
{{- end }}
{{- range $flag := regexFindAll `(?i)--(logfile|aclfile|unixsocket)[ ="']+/[^ "']*` (join " " $flags) -1 }}
{{- $isMounted := false }}
{{- range $writable }}{{ if hasPrefix . (regexFind "/.*" $flag) }}{{ $isMounted = true }}{{ end }}{{ end }}
{{- if not $isMounted }}
{{- fail (printf "the setting %s of %s is refused: that file is on no volume" (trimPrefix "--" $flag) $.Chart.Name) }}
{{- end }}
{{- end }}
{{- toYaml $flags }}
{{- end }}

{{/* The last `maxmemory` of the settings in MiB, rounded up, or 0. For these nodes, 1g is as much as 1gb. */}}
{{- define "raftkvRedis.maxmemory" -}}
{{- $flags := include "raftkvRedis.givenFlags" . | fromYamlArray | join " " | lower }}
{{- $flag := regexFindAll `--maxmemory[\s="']+[0-9]+[kmgt]?` $flags -1 | last | default "0" }}
{{- $unit := get (dict "k" 1024 "m" 1048576 "g" 1073741824 "t" 1099511627776) (regexFind "[kmgt]$" $flag) | default 1 }}
{{- div (regexFind "[0-9]+" $flag | atoi | mul $unit | add 1048575) 1048576 }}
{{- end }}

{{/* What the data may take in MiB, if the limit of memory holds less than `maxmemory`. (list . CONTEXT) */}}
{{- define "raftkvRedis.loweredMaxmemory" -}}
{{- $share := include "raftkv.dataMebibytes" (index . 1).Values.resources.limits.memory | int }}
{{- if gt (include "raftkvRedis.maxmemory" (index . 0) | int) $share }}{{ $share }}{{ end }}
{{- end }}

{{/* The nodes' flags. Eviction and alerts go by `maxmemory`, so it must not exceed what fits. (list . CONTEXT) */}}
{{- define "raftkvRedis.flags" -}}
{{- $flags := include "raftkvRedis.givenFlags" (index . 0) | fromYamlArray }}
{{- with include "raftkvRedis.loweredMaxmemory" . }}{{ $flags = append $flags (printf "--maxmemory %smb" .) }}{{ end }}
{{- toYaml $flags }}
{{- end }}

{{/*
A node needs a limit of memory. Without a given one, it holds `maxmemory`. Presets give no CPU limit, because a
throttled node looks dead.
*/}}
{{- define "raftkvRedis.resources" -}}
{{- $master := include "raftkvRedis.master" . | fromYaml }}
{{- $limits := dict "nano" 192 "micro" 384 "small" 768 "medium" 1536 "large" 3072 "xlarge" 6144 "2xlarge" 12288 }}
{{- $resources := $master.resources | default dict }}
{{- $requests := $resources.requests | default dict }}
{{- /* The inverse of raftkv.dataMebibytes. */}}
{{- $needed := div (include "raftkvRedis.maxmemory" . | add 16 | mul 16 | add 12) 13 }}
{{- if or $requests $resources.limits }}
{{- $limit := $requests.memory | default 0 | include "raftkv.mebibytes" | int | add1 | max 1024 $needed | printf "%dMi" }}
requests: {{ toJson $requests }}
limits: {{ merge dict ($resources.limits | default dict) (dict "memory" $limit) | toJson }}
{{- else if ne ($master.resourcesPreset | default "none") "none" }}
{{- $limit := get $limits $master.resourcesPreset | required (print "there is no resourcesPreset " $master.resourcesPreset) }}
requests: {cpu: 100m, memory: {{ div (mul $limit 2) 3 | min 3072 }}Mi}
limits: {memory: {{ $limit }}Mi}
{{- else if gt $needed 1024 }}
requests: {{ (.Files.Get "raftkv/values.yaml" | fromYaml).resources.requests | toJson }}
limits: {memory: {{ $needed }}Mi}
{{- end }}
{{- end }}

{{/* Not empty if the platform chooses the users, as OpenShift does. */}}
{{- define "raftkvRedis.platformChoosesUser" -}}
{{- $adapt := (((.Values.global).compatibility).openshift).adaptSecurityContext | default "auto" }}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}yes{{ end }}
{{- end }}

{{/*
The image starts as root, and Bitnami's as user 1001. So if the pod's context names no other user, the container's
gets Bitnami's defaults. Changes VALUES. (list . VALUES)
*/}}
{{- define "raftkvRedis.avoidRoot" -}}
{{- $root := index . 0 }}
{{- $values := index . 1 }}
{{- if not (include "raftkv.podSecurity" (dict "Values" $values) | fromYaml).runAsUser }}
{{- $given := include "raftkv.containerSecurity" (dict "Values" $values) | fromYaml }}
{{- $context := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not (include "raftkvRedis.platformChoosesUser" $root) }}
{{- $context = merge $context (dict "runAsUser" 1001 "runAsGroup" 1001) }}
{{- end }}
{{- range $key, $value := $given }}{{ $_ := set $context $key $value }}{{ end }}
{{- $_ := set $values "containerSecurityContext" $context }}
{{- $_ = set $values "securityContext" dict }}
{{- end }}
{{- end }}

{{/* The values for raftkv's own chart. */}}
{{- define "raftkvRedis.values" -}}
{{- $global := .Values.global | default dict }}
{{- $master := include "raftkvRedis.master" . | fromYaml }}
{{- $values := .Files.Get "raftkv/values.yaml" | fromYaml }}
{{- $_ := mergeOverwrite $values (tpl (pick .Values "clusterDomain" "commonLabels" "commonAnnotations" | toYaml) . | fromYaml) }}
{{- $_ = mergeOverwrite $values (pick $master "nodeSelector" "tolerations" "affinity" "priorityClassName" "podLabels" "podAnnotations" "extraVolumes" "extraVolumeMounts") }}
{{- $_ = mergeOverwrite $values (dict "fullnameOverride" (include "raftkvRedis.name" .) "global" $global "leader" false) }}
{{- $_ = set $values "networkPolicy" .Values.networkPolicy.enabled }}
{{- $_ = set $values "env" ($master.extraEnvVars | default list) }}
{{- with include "raftkvRedis.resources" . | fromYaml }}{{ $_ = set $values "resources" . }}{{ end }}
{{- range list .Values.serviceAccount $master.serviceAccount | compact }}
{{- $_ = mergeOverwrite $values.serviceAccount (pick . "create" "name" "annotations") }}
{{- end }}

{{- $_ = mergeOverwrite $values.image (pick .Values.image "pullPolicy") (dict "server" (include "raftkvRedis.image" .)) }}
{{- range .Values.image.pullSecrets }}
{{- $_ = set $values.image "pullSecrets" (append $values.image.pullSecrets (ternary (dict "name" .) . (kindIs "string" .))) }}
{{- end }}

{{- if .Values.auth.enabled }}
{{- $key := include (print (include "raftkvRedis.product" .) ".secretPasswordKey") . }}
{{- /* The sentinel port tells who the nodes are, so it gets the password too. */}}
{{- $_ = set $values "auth" (dict "existingSecret" (include "redis.secretName" .) "existingSecretPasswordKey" $key "sentinel" true) }}
{{- else }}
{{- $_ = set $values.auth "enabled" false }}
{{- end }}

{{- $volume := $master.persistence }}
{{- $class := coalesce $global.storageClass $volume.storageClass $global.defaultStorageClass | default "" }}
{{- /* "-" asks for a volume without a class. */}}
{{- $_ = set $values "storage" (dict "size" $volume.size "className" (ternary `""` $class (eq $class "-")) "ephemeral" (not $volume.enabled)) }}

{{- if eq ($master.podAntiAffinityPreset | default "") "hard" }}{{ $_ = set $values "minMachines" 3 }}{{ end }}
{{- $preset := $master.nodeAffinityPreset | default dict }}
{{- if and $preset.type (not $master.affinity) }}
{{- $term := dict "matchExpressions" (list (dict "key" $preset.key "operator" "In" "values" $preset.values)) }}
{{- $hard := dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" (list $term)) }}
{{- $soft := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 1 "preference" $term)) }}
{{- $_ = set $values "affinity" (dict "nodeAffinity" (ternary $hard $soft (eq $preset.type "hard"))) }}
{{- end }}

{{- /* Bitnami's user owns the old volume. OpenShift chooses the users itself. */}}
{{- $pod := mergeOverwrite (dict "runAsUser" 1001 "runAsGroup" 1001 "fsGroup" 1001) ($master.podSecurityContext | default dict) }}
{{- $container := $master.containerSecurityContext | default dict }}
{{- if include "raftkvRedis.platformChoosesUser" . }}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}{{ $_ = set $pod . nil }}{{ $_ = unset $container . }}{{ end }}
{{- end }}
{{- $_ = set $values "podSecurityContext" $pod }}
{{- $_ = set $values "containerSecurityContext" $container }}

{{- include "raftkvRedis.checkNames" (list "raftkv" .Values.raftkv (.Files.Get "raftkv/values.schema.json" | fromJson)) }}
{{- $_ = mergeOverwrite $values (deepCopy .Values.raftkv) }}
{{- /* Applications' charts often turn the password off, and the image would then serve every pod. */}}
{{- if not (or (include "raftkv.passwordSecret" (dict "Values" $values "Release" .Release)) (kindIs "bool" $values.protectedMode)) }}
{{- fail (printf "%s has no password: set its auth.enabled=true, or its raftkv.protectedMode=false to serve every pod that reaches it" .Chart.Name) }}
{{- end }}
{{- include "raftkvRedis.avoidRoot" (list . $values) }}
{{- /* Several nodes without volumes would wait for a person after losing their majority. A running cluster keeps its size. */}}
{{- if and $values.storage.ephemeral (not $values.replicas) (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $values.fullnameOverride)) }}
{{- $_ = set $values "replicas" 1 }}
{{- end }}
{{- if gt (len $values.fullnameOverride) 45 }}
{{- fail (printf "%s is too long for the nodes' names: set raftkv.fullnameOverride of %s" $values.fullnameOverride .Chart.Name) }}
{{- end }}
{{- toYaml $values }}
{{- end }}

{{/*
Fills a dict with the context in which the templates of raftkv's chart render. That chart is linked in as plain files,
because Helm cannot compute the values of a dependency. (list . DICT)
*/}}
{{- define "raftkvRedis.context" -}}
{{- $root := index . 0 }}
{{- $context := index . 1 }}
{{- range list "Release" "Capabilities" "Files" "Template" }}{{ $_ := set $context . (get $root .) }}{{ end }}
{{- $_ := set $context "Values" (include "raftkvRedis.values" $root | fromYaml) }}
{{- $_ = set $context "Chart" (dict "Annotations" ($root.Files.Get "raftkv/Chart.yaml" | fromYaml).annotations) }}
{{- end }}

{{/* Renders one of those templates. (list CONTEXT PATH) */}}
{{- define "raftkvRedis.render" -}}
{{- $context := index . 0 }}
{{- tpl (regexReplaceAll `(\.Files\.\w+ ")` ($context.Files.Get (index . 1)) "${1}raftkv/") $context }}
{{- end }}

{{/* The labels by which policies and affinities select Bitnami's pods. */}}
{{- define "raftkvRedis.labels" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default .Chart.Name | quote }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/component: {{ ternary "primary" "master" (eq (include "raftkvRedis.product" .) "valkey") }}
{{- end }}

{{/* The fields of a pod that raftkv's chart has no values for. (list . CONTEXT) */}}
{{- define "raftkvRedis.podFields" -}}
{{- $root := index . 0 }}
{{- $raftkv := index . 1 }}
{{- $master := include "raftkvRedis.master" $root | fromYaml }}
{{- range $field, $value := pick $master "schedulerName" "runtimeClassName" "hostAliases" "dnsPolicy" "dnsConfig" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- $pod := include "raftkv.podSecurity" $raftkv | fromYaml }}
{{- $user := (include "raftkv.containerSecurity" $raftkv | fromYaml).runAsUser | default $pod.runAsUser }}
{{- if and ($root.Values.volumePermissions).enabled $user $pod.fsGroup (not $raftkv.Values.storage.ephemeral) }}
initContainers:
  - name: volume-permissions
    image: {{ $raftkv.Values.image.server }}
    imagePullPolicy: {{ $raftkv.Values.image.pullPolicy | default "IfNotPresent" }}
    command: [chown, -R, "{{ int64 $user }}:{{ int64 $pod.fsGroup }}", /data]
    resources: {{ toJson $raftkv.Values.resources }}
    securityContext: {runAsUser: 0, runAsNonRoot: false}
    volumeMounts: [{name: data, mountPath: /data}]
{{- end }}
{{- end }}
