# The addresses of the nodes. docs/operations/kubernetes.md has the steps.
# deploy/helm/manifests.sh generates this file from the chart.
# Only nodes reach the peer port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: orc-nodes
spec:
  podSelector: &nodes
    matchLabels:
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: node
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }]
    - ports: [{ port: peer }]
      from: [{ podSelector: *nodes }]
---
# Gives each pod a name, such as orc-0.orc-nodes.
apiVersion: v1
kind: Service
metadata:
  name: orc-nodes
spec:
  clusterIP: None
  # The nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: orc
    app.kubernetes.io/component: node
  ports:
    - { name: http, port: 7420, targetPort: http }
    - { name: peer, port: 7520, targetPort: peer }
---
# Has addresses while any node is ready and not stopping. A stopping node checks that.
apiVersion: v1
kind: Service
metadata:
  name: orc-ready
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: orc
    app.kubernetes.io/component: node
  ports:
    - { name: http, port: 7420, targetPort: http }
---
# One address for the ready nodes, for browsers, webhooks and an ingress.
apiVersion: v1
kind: Service
metadata:
  name: orc
spec:
  selector:
    app.kubernetes.io/name: orc
    app.kubernetes.io/component: node
  ports:
    - { name: http, port: 7420, targetPort: http }
