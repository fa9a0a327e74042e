{{- $labels := include "orc.labels" "node" -}}
# Gives each pod a name, such as orc-0.orc-nodes.
apiVersion: v1
kind: Service
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-nodes") | nindent 2 }}
spec:
  clusterIP: None
  # The nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: http, port: 7420, targetPort: http }
    - { name: peer, port: 7520, targetPort: peer }
---
# Has addresses while any node is ready and not stopping. A stopping node checks that.
apiVersion: v1
kind: Service
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-ready") | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: http, port: 7420, targetPort: http }
---
# One address for the ready nodes, for browsers, webhooks and an ingress.
apiVersion: v1
kind: Service
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- if ne .Values.service.type "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: http, port: 7420, targetPort: http }
---
# Only nodes reach the peer port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-nodes") | nindent 2 }}
spec:
  podSelector: &nodes
    matchLabels:
      {{- $labels | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: http }]
    - ports: [{ port: peer }]
      from: [{ podSelector: *nodes }]
