{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
{{- $service := .Values.service | default dict -}}
{{- $type := $service.type | default "ClusterIP" -}}
# One address for all clients. It leads to any ready node, and every node serves any request. (cltraft
# does not need it: it knows the nodes by name, and goes to the leader.)
apiVersion: v1
kind: Service
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-clients") $app ($service.annotations | default dict) $service.labels) | nindent 2 }}
spec:
  type: {{ $type }}
  {{- /* Kubernetes refuses the fields of another type. */}}
  {{- $fields := list "clusterIP" }}
  {{- if ne $type "ClusterIP" }}{{ $fields = append $fields "externalTrafficPolicy" }}{{ end }}
  {{- if eq $type "LoadBalancer" }}
  {{- $fields = concat $fields (list "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges") }}
  {{- end }}
  {{- if semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version }}
  {{- $fields = append $fields "trafficDistribution" }}
  {{- end }}
  {{- range $field := $fields }}
  {{- with get $service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector:
    app: {{ $app }}
  ports:
    - port: 6000
      name: servidor-port
      protocol: TCP
      targetPort: servidor-port
    # For Redis clients. Here every node says that it is the master.
    - port: {{ include "raftkv.redisPort" . }}
      {{- if and $service.nodePort (ne $type "ClusterIP") }}
      nodePort: {{ $service.nodePort }}
      {{- end }}
      name: redis
      protocol: TCP
      targetPort: redis
    # For Sentinel clients, which learn the leader here.
    - port: 26379
      name: sentinel
      protocol: TCP
      targetPort: sentinel
    # kubectl port-forward service/raft-clients 6100, then http://localhost:6100/ in a browser.
    - port: 6100
      name: http
      protocol: TCP
      targetPort: http
