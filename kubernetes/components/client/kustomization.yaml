# The demo client. It writes keys of its own for ever, so kubernetes/base does not have it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

namespace: default

resources:
  - client.yaml
