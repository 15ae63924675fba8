# After the component prometheus, for a cluster that requires a login. Prometheus scrapes as the user in the Secret
# raft-monitor, which docs/guides/kubernetes.md creates.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

patches:
  - target: {kind: PodMonitor, name: raft}
    patch: |-
      - op: add
        path: /spec/podMetricsEndpoints/0/basicAuth
        value:
          username: {name: raft-monitor, key: username}
          password: {name: raft-monitor, key: password}
