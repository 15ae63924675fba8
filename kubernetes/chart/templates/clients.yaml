{{- $name := include "raftkv.name" . -}}
{{- $app := include "raftkv.app" . -}}
# One address for all clients. It leads to any ready node, and every node serves any request. (cltraft
# does not need it: it knows the nodes by name, and goes to the leader.)
apiVersion: v1
kind: Service
metadata:
  {{- include "raftkv.metadata" (list . (print $name "-clients") $app) | nindent 2 }}
spec:
  type: ClusterIP
  selector:
    app: {{ $app }}
  ports:
    - port: 6000
      name: servidor-port
      protocol: TCP
      targetPort: servidor-port
    # For Redis clients. Here every node says that it is the master.
    - port: 6379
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
