{{- if eq (include "raftkv.startBy" .) "job" }}
{{- $volumes := include "raftkv.volumes" . | int }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace "raft" }}
{{- $pod := lookup "v1" "Pod" .Release.Namespace "raft-0" }}
{{- /*
The job cannot ask other nodes whether a cluster exists, so it only runs if there are none, and no volumes of theirs.
That of raft-0 may be left from a job that failed. If it has data, the job does nothing.
*/}}
{{- if and (le $volumes 1) (not $set) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "data-raft-0" }}
{{- if or (dig "metadata" "deletionTimestamp" "" $pod) (dig "metadata" "deletionTimestamp" "" $claim) }}
{{- fail "startFrom: the pod raft-0 or its volume claim is still being deleted; try again when it is gone" }}
{{- end }}
{{- if not $pod }}
{{- if not $claim }}
# The StatefulSet takes a claim with this name. Helm replaces a hook's object, so this is a hook only if it is missing.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-raft-0
  labels:
    app: rep
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storage.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.storage.size }}
---
{{- end }}
# Writes the backup to the volume of raft-0. The other nodes get the data from there, and never mount the backup's claim.
apiVersion: batch/v1
kind: Job
metadata:
  name: raft-start
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0 # it fails once, and visibly
  template:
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
        fsGroup: 65532
      containers:
        - name: restore
          image: {{ .Values.image.client }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - cltraft
            - restore
            - --data-dir
            - /data/raft-0
            - --name
            - raft-0
            - /backups/{{ .Values.startFrom.file }}
          env:
            - name: MISUBDOMINIODNS
              value: raft-service.{{ .Release.Namespace }}.svc.cluster.local
            - name: RAFTKV_REPLICAS # it would wait for the other nodes
              value: "1"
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
            claimName: data-raft-0
        - name: backups
          persistentVolumeClaim:
            claimName: {{ .Values.startFrom.claim }}
            readOnly: true
{{- end }}
{{- end }}
{{- end }}
