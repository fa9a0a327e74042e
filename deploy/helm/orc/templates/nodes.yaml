{{- $nodes := .Values.nodes }}
{{- $claim := .Values.restore.into | default "data" }}
{{- $labels := include "orc.labels" "node" }}
{{- if not .Values.restore.backup }}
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
      terminationGracePeriodSeconds: 55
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
      {{- if .Values.restore.into }}
      # If the restore has failed, the empty nodes must not found an empty cluster.
      initContainers:
        - name: restored
          image: {{ include "orc.image" . }}
          command:
            - sh
            - -euc
            - |
              trap 'exit 1' TERM
              until [ -e data/identity.toml ] || orc cluster status --cluster-key /run/secrets/orc/cluster.pem >/dev/null; do
                echo "This volume is empty, and no restored node answers. If the restore has failed, repeat it"
                sleep 2
              done
          workingDir: /var/lib/orc
          env:
            - { name: ORC_ADDR, value: {{ include "orc.addresses" . | quote }} }
          {{- include "orc.smallResources" . | nindent 10 }}
          {{- include "orc.confined" . | nindent 10 }}
          volumeMounts:
            - { name: {{ quote $claim }}, mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
      {{- end }}
      containers:
        - name: node
          image: {{ include "orc.image" . }}
          command: [orc, server]
          workingDir: /var/lib/orc
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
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
            - name: ORC_TLS_NAMES
              value: {{ concat $names (list .Values.ingress.host) $nodes.tlsNames | compact | join "," | quote }}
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
            {{- include "orc.env" $nodes }}
          ports:
            - { name: http, containerPort: 7420 }
            - { name: peer, containerPort: 7520 }
          # A restart does not help a node that waits for a leader, so only the readiness probe needs one.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          # A leader hands over first. During the pause, the other nodes and the Service stop sending calls here, and
          # clients return to the node that restarted before this one.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    set -- $(curl -s -m 2 -o /dev/null -w '%header{orc-node} %header{orc-leader}' http://127.0.0.1:7420/healthz)
                    [ $# = 2 ] && [ "$1" = "$2" ] && timeout 8 orc --local /var/lib/orc/data cluster transfer-leader
                    sleep 5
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
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
{{- end }}
