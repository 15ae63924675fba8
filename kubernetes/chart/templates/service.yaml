{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
# Gives every node a name of its own, raft-N.raft-service. The service has no address itself.
apiVersion: v1
kind: Service
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-service") $app) | nindent 2 }}
spec:
  clusterIP: None
  # The nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector:
    app: {{ $app }}
  ports:
    - port: 6000
      name: servidor-port
      protocol: TCP
      targetPort: 6000
