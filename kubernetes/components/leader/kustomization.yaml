# Optional: a Service `raft-leader`, and a pod for commands. Commands need the component password.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

namespace: default

resources:
  - leader.yaml
