{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- $domain := include "raftkv.domain" . -}}
{{- if eq (include "raftkv.startBy" .) "job" }}
{{- $volumes := include "raftkv.volumes" . | int }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $pod := lookup "v1" "Pod" .Release.Namespace (print $name "-0") }}
{{- /*
The job cannot ask other nodes whether a cluster exists, so it only runs if there are none, and no volumes of theirs.
That of raft-0 may be left from a job that failed. If it has data, the job does nothing.
*/}}
{{- if and (le $volumes 1) (not $set) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print "data-" $name "-0") }}
{{- if or (dig "metadata" "deletionTimestamp" "" $pod) (dig "metadata" "deletionTimestamp" "" $claim) }}
{{- fail (printf "startFrom: the pod %s-0 or its volume claim is still being deleted; try again when it is gone" $name) }}
{{- end }}
{{- if not $pod }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" }}
{{- if not $claim }}
# The StatefulSet takes a claim with this name. Helm replaces a hook's object, so this is a hook only if it is missing.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "raftkv.metadata" (list . (print "data-" $name "-0") $app (merge (dict "helm.sh/hook-weight" "-1") $hook)) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storage.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ include "raftkv.volumeSize" . }}
---
{{- end }}
# Writes the backup to the volume of raft-0. The other nodes get the data from there, and never mount the backup's claim.
apiVersion: batch/v1
kind: Job
metadata:
  {{- $policies := dict "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed" }}
  {{- include "raftkv.metadata" (list . (print $name "-start") "" (merge $policies $hook)) | nindent 2 }}
spec:
  backoffLimit: 0 # it fails once, and visibly
  template:
    metadata:
      labels:
        app: {{ $name }}-start
      {{- with include "raftkv.podMetadata" (list . dict) }}
      {{- . | nindent 6 }}
      {{- end }}
    spec:
      {{- with include "raftkv.placement" . }}
      {{- . | nindent 6 }}
      {{- end }}
      # The volume may be bound to the machine on which this runs, and raft-0 has to fit there.
      {{- with .Values.affinity.nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "raftkv.podSecurity" . | nindent 8 }}
      containers:
        - name: restore
          image: {{ include "raftkv.image" (list . "client") }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command:
            - cltraft
            - restore
            - --data-dir
            - /data/{{ $name }}-0
            - --name
            - {{ $name }}-0
            - /backups/{{ .Values.startFrom.file }}
          env:
            - name: MISUBDOMINIODNS
              value: {{ $name }}-service.{{ .Release.Namespace }}.svc.{{ $domain }}
            - name: RAFTKV_REPLICAS # it would wait for the other nodes
              value: "1"
            - name: RAFTKV_PREFIX
              value: {{ $name }}
            {{- with include "raftkv.clusterName" . }}
            {{- . | nindent 12 }}
            {{- end }}
          resources:
            requests: {{- toYaml .Values.resources.requests | nindent 14 }}
            limits: {{- toYaml .Values.resources.limits | nindent 14 }}
          securityContext:
            {{- include "raftkv.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: backups
              mountPath: /backups
              readOnly: true
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $name }}-0
        - name: backups
          persistentVolumeClaim:
            claimName: {{ include "raftkv.startClaim" . }}
            readOnly: true
{{- end }}
{{- end }}
{{- end }}
