# What operators install: the nodes, without a client. The other files here, and most of those in
# kubernetes/components, are the chart's: `tests/interop/kubernetes/manifests.py --update` writes them from kubernetes/chart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

namespace: default

resources:
  - service.yaml
  - clients.yaml
  - account.yaml
  - statefulset.yaml
  - disruption.yaml
  - network.yaml
