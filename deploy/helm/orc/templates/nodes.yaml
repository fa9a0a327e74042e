{{- define "orc.nodeEnv" -}}
{{- $nodes := .Values.nodes -}}
- { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
- { name: ORC_DATA_DIR, value: /var/lib/orc/data }
- { name: ORC_LISTEN, value: "0.0.0.0:7420" }
- { name: ORC_PEER_LISTEN, value: "0.0.0.0:7520" }
- { name: ORC_ADVERTISE, value: "$(POD_NAME).orc-nodes.$(NAMESPACE).svc" }
# The nodes found a cluster only if all of them are empty.
- { name: ORC_BOOTSTRAP_EXPECT, value: {{ quote $nodes.replicas }} }
- { name: ORC_JOIN, value: {{ include "orc.eachNode" (dict "root" . "pattern" "orc-%d.orc-nodes:7520") | quote }} }
{{- $names := list }}
{{- range $name := list "orc" "$(POD_NAME).orc-nodes" }}
{{- range list "" ".$(NAMESPACE)" ".$(NAMESPACE).svc" (print ".$(NAMESPACE).svc." $.Values.clusterDomain) }}
{{- $names = append $names (print $name .) }}
{{- end }}
{{- end }}
- { name: ORC_TLS_NAMES, value: {{ concat $names (list .Values.ingress.host) $nodes.tlsNames | compact | join "," | quote }} }
- { name: ORC_ACCESS, value: "on" }
- { name: ORC_PRESET, value: production }
- { name: ORC_CLUSTER_KEY, value: /run/secrets/orc/cluster.pem }
- { name: ORC_LOG_FORMAT, value: json }
{{- with .Values.ingress.host }}
- { name: ORC_PUBLIC_URL, value: "https://{{ . }}" }
{{- end }}
{{- with .Values.s3 }}
{{- range $name, $value := dict "ORC_ARTIFACTS_STORE" .url "ORC_ARTIFACTS_ENDPOINT" .endpoint "AWS_REGION" .region }}
{{- if $value }}
- { name: {{ $name }}, value: {{ quote $value }} }
{{- end }}
{{- end }}
{{- if .existingSecret }}
- { name: ORC_ARTIFACTS_CREDENTIALS_FILE, value: /run/secrets/orc-s3/credentials }
{{- end }}
{{- end }}
{{- end }}

{{- $nodes := .Values.nodes }}
{{- $claim := .Values.restore.into | default "data" }}
{{- $labels := include "orc.labels" "node" }}
{{- range $nodes.env }}
{{- if has .name (list "POD_NAME" "NAMESPACE") }}
{{- fail (printf "nodes.env has %s, which the chart sets for the nodes' addresses. Remove it: your variables can use $(%s)" .name .name) }}
{{- end }}
{{- end }}
{{- if not .Values.restore.backup }}
{{- $ready := dig "status" "readyReplicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace "orc") }}
{{- if le (mul 2 $nodes.replicas) (int64 $ready) }}
{{- fail (printf "%v nodes vote, so nodes.replicas: %v would end their majority. Run `orc cluster remove` for the last pod's node, and then lower the value by one" $ready $nodes.replicas) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc") | nindent 2 }}
spec:
  replicas: {{ $nodes.replicas }}
  serviceName: orc-nodes
  # A node is ready only when a majority runs, so the pods must not wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: &labels
      {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: *labels
      {{- include "orc.annotations" $nodes }}
    spec:
      {{- include "orc.pod" (dict "root" . "own" $nodes) | nindent 6 }}
      # The preStop hook may wait for all but 55 s of this.
      terminationGracePeriodSeconds: {{ mul $nodes.waitMinutes 60 | add 55 }}
      {{- if $nodes.onePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: *labels }
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: *labels }
      # After a restore, the nodes must not start the old cluster, nor found an empty one.
      initContainers:
        - name: restored
          image: {{ include "orc.image" . }}
          command:
            - sh
            - -euc
            - |
              trap 'exit 1' TERM
              while name=$(cat /etc/orc-claims/name 2>/dev/null) && [ "$name" != {{ $claim }} ]; do
                echo "The last restore was into the claims $name-orc-N, but this pod has {{ $claim }}-orc-N." \
                  "Set restore.into to $name, and delete the StatefulSet orc before you apply that." \
                  "To use these claims on purpose, delete the ConfigMap orc-claims"
                sleep 2
              done
              {{- if .Values.restore.into }}
              until [ -e data/identity.toml ] || orc cluster status --cluster-key /run/secrets/orc/cluster.pem >/dev/null; do
                echo "This volume is empty, and no restored node answers. If the restore has failed, repeat it"
                sleep 2
              done
              {{- end }}
          workingDir: /var/lib/orc
          env:
            - { name: ORC_ADDR, value: {{ include "orc.addresses" . | quote }} }
          {{- include "orc.smallResources" . | nindent 10 }}
          {{- include "orc.confined" . | nindent 10 }}
          volumeMounts:
            - { name: {{ quote $claim }}, mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
            - { name: name-of-the-claims, mountPath: /etc/orc-claims, readOnly: true }
      containers:
        - name: node
          image: {{ include "orc.image" . }}
          command: [orc, server]
          workingDir: /var/lib/orc
          env:
            {{- include "orc.env" (dict "own" $nodes "defaults" (include "orc.nodeEnv" .)) }}
          ports:
            - { name: http, containerPort: 7420 }
            - { name: peer, containerPort: 7520 }
          # A restart does not help a node that waits for a leader, so only the readiness probe needs one.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 150
            terminationGracePeriodSeconds: 55
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 55
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    {{- .Files.Get "files/stop.sh" | trim | nindent 20 }}
                  - stop
                  - {{ mul $nodes.waitMinutes 60 | quote }}
          resources:
            {{- toYaml $nodes.resources | nindent 12 }}
          {{- include "orc.confined" . | nindent 10 }}
          volumeMounts:
            - { name: {{ quote $claim }}, mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
            {{- if .Values.s3.existingSecret }}
            - { name: s3, mountPath: /run/secrets/orc-s3, readOnly: true }
            {{- end }}
            {{- include "orc.secretMounts" $nodes }}
      volumes:
        {{- include "orc.keyVolume" . | nindent 8 }}
        - name: name-of-the-claims
          configMap: { name: orc-claims, optional: true }
        {{- with .Values.s3.existingSecret }}
        - name: s3
          secret: { secretName: {{ quote . }}, defaultMode: 0440 }
        {{- end }}
        {{- include "orc.secretVolumes" $nodes }}
  volumeClaimTemplates:
    - metadata:
        name: {{ quote $claim }}
      spec:
        {{- include "orc.claim" .Values.storage | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc") | nindent 2 }}
spec:
  maxUnavailable: {{ eq (int $nodes.replicas) 2 | ternary 0 1 }}
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
{{- end }}
