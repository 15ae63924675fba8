{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- $account := .Values.serviceAccount | default dict -}}
# The nodes' account. Its only right: a pod that is about to end may ask how many nodes there should be. So it knows
# whether it has to leave the cluster for good.
{{- if dig "create" true $account }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "raftkv.metadata" (list . (include "raftkv.account" .) $app ($account.annotations | default dict)) | nindent 2 }}
automountServiceAccountToken: false
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "raftkv.metadata" (list . $name $app) | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ $name }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "raftkv.metadata" (list . $name $app) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "raftkv.account" . }}
    namespace: {{ .Release.Namespace }}
