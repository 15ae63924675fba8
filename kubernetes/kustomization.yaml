# The demo: the nodes and the demo client. Operators take kubernetes/base instead.
# kubectl apply -k kubernetes/
# (without kustomize, from one file that says the same: kubectl create -f kubernetes/raftkv.yaml)
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - base

components:
  - components/client
