{{/* How many pods it takes to use every volume that an earlier installation has left. */}}
{{- define "raftkv.volumes" -}}
{{- $count := 0 }}
{{- range $number := until (ternary 0 7 .Values.storage.ephemeral) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-raft-%d" $number) }}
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
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "raft" }}
{{- .spec.replicas | int }}
{{- else }}
{{- include "raftkv.volumes" . | int | max 3 }}
{{- end }}
{{- end }}
{{- end }}

{{/* Not empty if the claim of `startFrom` is known to allow only one machine at a time. */}}
{{- define "raftkv.startClaimIsExclusive" -}}
{{- if .Values.startFrom.file }}
{{- with lookup "v1" "PersistentVolumeClaim" .Release.Namespace .Values.startFrom.claim }}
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

{{/* Three nodes found the cluster, or as many as there are. More join by themselves. */}}
{{- define "raftkv.founders" -}}
{{- include "raftkv.replicas" . | int | default 3 | min 3 }}
{{- end }}

{{/* Empty if somebody else has made this object: Helm would refuse to install. (list . KIND NAME) */}}
{{- define "raftkv.isOurs" -}}
{{- $there := lookup "v1" (index . 1) (index . 0).Release.Namespace (index . 2) }}
{{- if or (not $there) (eq "Helm" (dig "metadata" "labels" "app.kubernetes.io/managed-by" "" $there)) }}yes{{ end }}
{{- end }}

{{/* For every pod. */}}
{{- define "raftkv.placement" -}}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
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
      name: raft-client-tls
      optional: true
  # RAFTKV_USER and RAFTKV_PASSWORD, if you have made users.
  - secretRef:
      name: raft-user
      optional: true
{{- end }}

{{/* A variable with the password of `auth`. An upgrade with --reuse-values may lack that. (list . NAME) */}}
{{- define "raftkv.password" -}}
{{- $auth := (index . 0).Values.auth | default dict }}
{{- if $auth.existingSecret -}}
- name: {{ index . 1 }}
  valueFrom:
    secretKeyRef:
      name: {{ $auth.existingSecret }}
      key: {{ $auth.existingSecretPasswordKey | default "redis-password" }}
{{- end }}
{{- end }}

{{- define "raftkv.clientTls" -}}
- name: tls
  secret:
    secretName: raft-tls
    optional: true
    items:
      - key: ca.crt
        path: ca.crt
{{- end }}

{{- define "raftkv.podSecurity" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- define "raftkv.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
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
