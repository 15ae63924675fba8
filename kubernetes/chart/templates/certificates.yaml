{{- $name := include "raftkv.name" . -}}
{{- $domain := include "raftkv.domain" . -}}
{{- if .Values.tls.certManager -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-self-signed") "") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-ca") "") | nindent 2 }}
spec:
  isCA: true
  commonName: raftkv CA
  secretName: {{ $name }}-ca
  duration: 87600h # ten years
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    kind: Issuer
    name: {{ $name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-ca") "") | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-ca
---
# One certificate for all pods. It has the name of each node, which the nodes demand of each other, and
# the names that clients dial. More than seven nodes need more names here.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "raftkv.metadata" (list . $name "") | nindent 2 }}
spec:
  secretName: {{ $name }}-tls
  duration: 2160h # 90 days
  renewBefore: 720h # 30 days
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - "*.{{ $name }}-service.{{ .Release.Namespace }}.svc.{{ $domain }}" # an overlay replaces the namespace in number 0
    - {{ $name }}-0
    - {{ $name }}-1
    - {{ $name }}-2
    - {{ $name }}-3
    - {{ $name }}-4
    - {{ $name }}-5
    - {{ $name }}-6
    - localhost
    - {{ $name }}-clients
    - {{ $name }}-leader
    - {{ $name }}-0.{{ $name }}-service
    - {{ $name }}-1.{{ $name }}-service
    - {{ $name }}-2.{{ $name }}-service
    - {{ $name }}-3.{{ $name }}-service
    - {{ $name }}-4.{{ $name }}-service
    - {{ $name }}-5.{{ $name }}-service
    - {{ $name }}-6.{{ $name }}-service
    {{- range $service := list "clients" "leader" }}
    {{- range $suffix := list "" ".svc" (print ".svc." $domain) }}
    - {{ $name }}-{{ $service }}.{{ $.Release.Namespace }}{{ $suffix }}
    {{- end }}
    {{- end }}
  issuerRef:
    kind: Issuer
    name: {{ $name }}-ca
{{- end }}
