{{- /* Before a new cluster starts, a job turns Redis's files into the data of its first node. The others join that node. */}}
{{- $raftkv := dict }}
{{- include "raftkvRedis.context" (list . $raftkv) }}
{{- $values := $raftkv.Values }}
{{- $name := include "raftkv.name" $raftkv }}
{{- $namespace := .Release.Namespace }}
{{- $claim := .Values.takeover.claim }}
{{- $claims := lookup "v1" "PersistentVolumeClaim" $namespace "" }}
{{- $isNew := not (lookup "apps/v1" "StatefulSet" $namespace $name) }}
{{- $value := print (ternary (print .Chart.Name ".") "" (contains "/charts/" .Template.BasePath)) "takeover" }}

{{- if and $claim .Values.takeover.skip }}
{{- fail (printf "set only one of %s.claim and %s.skip" $value $value) }}

{{- else if and $isNew (not $claim) (not .Values.takeover.skip) }}
{{- $old := list }}
{{- range $claims.items }}
{{- $isOfRelease := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
{{- $pattern := ternary "" (print (include "raftkvRedis.name" $) "-(master|primary|replicas|node)") $isOfRelease }}
{{- if regexMatch (print "^(redis|valkey)-data-" $pattern) .metadata.name }}{{ $old = append $old .metadata.name }}{{ end }}
{{- end }}
{{- with $old }}
{{- fail (printf "the cluster would start empty beside Redis's data in %s. Stop Redis and set %s.claim to the master's claim, or set %s.skip=true" (join ", " .) $value $value) }}
{{- end }}

{{- else if and $isNew $claim }}
{{- /* Argo CD would run the hooks at each sync, and replace the first node's claim. */}}
{{- if not $claims }}
{{- fail (printf "%s.claim needs `helm install` or `helm upgrade`, which see the cluster" $value) }}
{{- else if not (lookup "v1" "PersistentVolumeClaim" $namespace $claim) }}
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
{{- if not (lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $name "-0")) }}
# The StatefulSet takes a claim with this name. Helm replaces a hook's object, so this is a hook only if it is missing.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- $annotations := merge (dict "helm.sh/hook-weight" "-1") $hook }}
  {{- include "raftkv.metadata" (list $raftkv (print "data-" $name "-0") (include "raftkv.app" $raftkv) $annotations) | nindent 2 }}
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
  {{- $policies := dict "helm.sh/hook-delete-policy" "before-hook-creation" "helm.sh/hook-output-log-policy" "hook-failed" }}
  {{- include "raftkv.metadata" (list $raftkv (print $name "-takeover") "" (merge $policies $hook)) | nindent 2 }}
spec:
  backoffLimit: 0
  # A finished pod keeps its claims from being deleted.
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        app: {{ $name }}-takeover
    spec:
      {{- with include "raftkv.placement" $raftkv }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with $values.affinity.nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "raftkv.podSecurity" $raftkv | nindent 8 }}
      containers:
        - name: takeover
          image: {{ $values.image.server }}
          imagePullPolicy: {{ $values.image.pullPolicy | default "IfNotPresent" }}
          command:
            - bash
            - -c
            - {{ .Files.Get "takeover.sh" | quote }}
            - takeover.sh
          args:
            - /redis
            - {{ $name }}-0
            - --data-dir=/data/{{ $name }}-0
            - --peers={{ $name }}-0={{ $name }}-0.{{ $name }}-service.{{ $namespace }}.svc.{{ include "raftkv.domain" $raftkv }}:6000
            {{- $flags := include "raftkvRedis.flags" . | fromYamlArray | join " " }}
            {{- range regexFindAll `(?i)--(appendonly|aof-load-truncated)[ ="']+(yes|no)["']?` $flags -1 }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: RAFTKV_LISTEN
              value: 127.0.0.1:6000
            - name: RAFTKV_MEMORY_LIMIT
              valueFrom:
                resourceFieldRef:
                  resource: limits.memory
            {{- with include "raftkv.clusterName" $raftkv }}
            {{- . | nindent 12 }}
            {{- end }}
          resources: {{- toYaml $values.resources | nindent 12 }}
          securityContext:
            {{- include "raftkv.containerSecurity" $raftkv | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: redis
              mountPath: /redis
              subPath: {{ (include "raftkvRedis.master" . | fromYaml).persistence.subPath | default "" | quote }}
              readOnly: true
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $name }}-0
        - name: redis
          persistentVolumeClaim:
            claimName: {{ $claim }}
            readOnly: true
{{- end }}
