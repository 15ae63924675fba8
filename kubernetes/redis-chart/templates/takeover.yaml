{{- /* Before a new cluster starts, a job turns Redis's files into the data of its first node. The others join that node. */}}
{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) }}
{{- $values := $raftkv.Values }}
{{- $name := include "raftkv.name" $raftkv }}
{{- $namespace := .Release.Namespace }}
{{- $claim := .Values.takeover.claim }}
{{- $claims := lookup "v1" "PersistentVolumeClaim" $namespace "" }}
{{- $isNew := not (include "raftkvRedis.clusterExists" $raftkv) }}
{{- $value := print (ternary (print .Chart.Name ".") "" (contains "/charts/" .Template.BasePath)) "takeover" }}

{{- if and $isNew (or $claim (and $claims .Values.takeover.skip)) }}{{ include "raftkvRedis.checkSwap" (list . $raftkv) }}{{ end }}

{{- if and $claim .Values.takeover.skip }}
{{- fail (printf "set only one of %s.claim and %s.skip" $value $value) }}

{{- else if and $isNew (not $claim) (not .Values.takeover.skip) }}
{{- if not (or $claims $values.storage.ephemeral .Values.takeover.check) }}
{{- fail (printf "Helm does not see the cluster, so a new one could start empty beside Redis's data. To take those over, set %s.claim to the master's claim. For a new release, or if the nodes have their data already, set %s.skip=true" $value $value) }}
{{- end }}
{{- $old := list }}
{{- range $claims.items }}
{{- $isOfRelease := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
{{- $pattern := ternary "" (print (include "raftkvRedis.name" $) "-(master|primary|replicas|node)") $isOfRelease }}
{{- if regexMatch (print "^(redis|valkey)-data-" $pattern) .metadata.name }}{{ $old = append $old .metadata.name }}{{ end }}
{{- end }}
{{- if and $old (ne (include "raftkv.volumes" $raftkv) "0") }}
{{- fail (printf "both Redis (%s) and an earlier cluster (data-%s-N) have data. To go on with that cluster's, set %s.skip=true. To take over Redis's, delete the claims data-%s-N, and set %s.claim" (join ", " $old) $name $value $name $value) }}
{{- end }}
{{- with $old }}
{{- fail (printf "the cluster would start empty beside Redis's data in %s. Stop Redis and set %s.claim to the master's claim, or set %s.skip=true" (join ", " .) $value $value) }}
{{- end }}

{{- else if and $isNew $claim }}
{{- if and $claims (not (lookup "v1" "PersistentVolumeClaim" $namespace $claim)) }}
{{- fail (printf "%s.claim: there is no claim %s" $value $claim) }}
{{- else if $values.storage.ephemeral }}
{{- fail (printf "%s.claim needs persistence" $value) }}
{{- else if gt (include "raftkv.volumes" $raftkv | int) 1 }}
{{- fail (printf "the claims data-%s-N have the data of an earlier cluster. To keep those, set %s.skip=true instead of the claim. To take over %s again, delete them" $name $value $claim) }}
{{- end }}
{{- range $pod := (lookup "v1" "Pod" $namespace "").items }}
{{- range $pod.spec.volumes }}
{{- if and (eq ((.persistentVolumeClaim).claimName | default "") $claim) (not (has $pod.status.phase (list "Succeeded" "Failed"))) }}
{{- fail (printf "the pod %s still uses %s, and its later writes would be lost: scale its owner to 0, and wait until it is gone" $pod.metadata.name $claim) }}
{{- end }}
{{- end }}
{{- end }}

{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" }}
{{- $ofClaim := merge (dict "helm.sh/hook-weight" "-1") $hook }}
{{- $ofJob := merge (dict "helm.sh/hook-delete-policy" "before-hook-creation" "helm.sh/hook-output-log-policy" "hook-failed") $hook }}
{{- $hasHooks := not (include "raftkvRedis.takesOverWithoutHooks" .) }}
{{- if not $hasHooks }}
{{- /* Argo CD would run hooks at each sync, and replace the claim. In an earlier wave, a failed job leaves the release as it is. */}}
{{- $wave := get $values.commonAnnotations "argocd.argoproj.io/sync-wave" | toString | atoi | min 0 }}
{{- $ofJob = dict "argocd.argoproj.io/sync-wave" (sub $wave 1 | toString) }}
{{- $ofClaim = merge (dict "argocd.argoproj.io/compare-options" "IgnoreExtraneous") (include "raftkv.keep" . | fromYaml) $ofJob }}
{{- end }}
{{- if not (lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $name "-0")) }}
# The StatefulSet takes a claim with this name. Helm replaces a hook's object, so this is a hook only if it is missing.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "raftkv.metadata" (list $raftkv (print "data-" $name "-0") (include "raftkv.app" $raftkv) $ofClaim) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with $values.storage.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ include "raftkv.volumeSize" $raftkv }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "raftkv.metadata" (list $raftkv (print $name "-takeover") "" $ofJob) | nindent 2 }}
spec:
  backoffLimit: 0
  {{- if $hasHooks }}
  # A finished pod keeps its claims from being deleted.
  ttlSecondsAfterFinished: 3600
  {{- end }}
  template:
    metadata:
      {{- include "raftkvRedis.takeoverPodMetadata" (list . $raftkv (print $name "-takeover")) | nindent 6 }}
    spec:
      {{- include "raftkvRedis.takeoverPod" (list . $raftkv false) | nindent 6 }}
{{- end }}
