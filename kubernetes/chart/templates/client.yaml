{{- $name := include "raftkv.name" . -}}
{{- $domain := include "raftkv.domain" . -}}
{{- $demo := include "raftkv.demo" . -}}
{{- $demoApp := include "raftkv.demoApp" . -}}
{{- if .Values.client -}}
# The demo client: writes, reads back and verifies until it is stopped. Its log shows each step:
# kubectl logs -f client
apiVersion: v1
kind: Pod
metadata:
  name: {{ $demo }}
  {{- if ne .Release.Namespace "default" }}
  namespace: {{ quote .Release.Namespace }}
  {{- end }}
  labels:
    app: {{ $demoApp }}
  {{- with include "raftkv.podMetadata" (list . dict) }}
  {{- . | nindent 2 }}
  {{- end }}
spec:
  {{- with include "raftkv.placement" . }}
  {{- . | nindent 2 }}
  {{- end }}
  restartPolicy: OnFailure
  terminationGracePeriodSeconds: 5
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    {{- include "raftkv.podSecurity" . | nindent 4 }}
  containers:
    - name: cliente
      image: {{ include "raftkv.image" (list . "client") }}
      {{- with .Values.image.pullPolicy }}
      imagePullPolicy: {{ . }}
      {{- end }}
      command:
        - cltraft
      {{- include "raftkv.clientEnv" . | nindent 6 }}
      env:
        - name: MISUBDOMINIODNS
          value: {{ $name }}-service.{{ .Release.Namespace }}.svc.{{ $domain }}
        - name: RAFTKV_REPLICAS
          value: {{ include "raftkv.founders" . | quote }}
        {{- with include "raftkv.clientVariables" . }}
        {{- . | nindent 8 }}
        {{- end }}
        - name: LANG
          value: es_ES.UTF-8
      ports:
        - containerPort: 7000
          name: cliente-port
      # The client is alive while its job runs, even without a leader. A restart would not help.
      livenessProbe:
        httpGet:
          path: /livez
          port: cliente-port
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 3
      # The client is ready if it verified a value a short while ago.
      readinessProbe:
        httpGet:
          path: /readyz
          port: cliente-port
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 2
      resources:
        requests:
          cpu: 10m
          memory: 16Mi
        limits:
          memory: 64Mi
      securityContext:
        {{- include "raftkv.containerSecurity" . | nindent 8 }}
      volumeMounts:
        - name: tls
          mountPath: /tls
          readOnly: true
  volumes:
    {{- include "raftkv.clientTls" . | nindent 4 }}
---
# The nodes serve the address of this name without a password. Other pods find the client by it: nc client 7000
apiVersion: v1
kind: Service
metadata:
  {{- include "raftkv.metadata" (list . $demo $demoApp) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: {{ $demoApp }}
  ports:
    - port: 7000
      name: cliente-port
      protocol: TCP
      targetPort: cliente-port
{{- end }}
