# Three nodes in Kubernetes. docs/operations/kubernetes.md has the steps.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: orc
resources:
  - nodes.yaml
  - network.yaml
  - workers.yaml
images:
  # Name the registry to which you have pushed the image.
  - name: orc
    newName: registry.example.com/orc
    newTag: 0.3.0
