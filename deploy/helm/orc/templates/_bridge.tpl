{{- /* A pool also passes its `account`, and the `template` of its jobs. */}}
{{- define "orc.bridge" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "orc.metadata" . | nindent 2 }}
spec:
  # Two bridges with one name disturb each other, so the old pod ends before the new one starts.
  replicas: {{ include "orc.replicas" (dict "root" .root "count" 1) }}
  strategy: { type: Recreate }
  selector:
    matchLabels: &labels
      {{- include "orc.labels" .component | nindent 6 }}
      app.kubernetes.io/instance: {{ .name }}
  template:
    metadata:
      labels: *labels
      {{- $annotations := .own.annotations | default dict }}
      {{- with .template }}
      {{- $annotations = merge (dict "orc.dev/template" .) $annotations }}
      {{- end }}
      {{- include "orc.annotations" (dict "annotations" $annotations) }}
    spec:
      {{- include "orc.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 40
      containers:
        - name: bridge
          image: {{ include "orc.image" .root }}
          command: [sh, -euc, '. ./bridge.env; export ORC_ADDR=$NODES; exec orc bridge "$@"', orc]
          args: {{ toJson .args }}
          workingDir: /run/secrets/orc
          env:
            {{- include "orc.env" (dict "own" .own "defaults" (printf "- { name: NODES, value: %q }" .addresses)) }}
          resources:
            {{- with .own.resources }}
            {{- toYaml . | nindent 12 }}
            {{- else }}
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 256Mi }
            {{- end }}
          {{- include "orc.confined" . | nindent 10 }}
          volumeMounts:
            - { name: secret, mountPath: /run/secrets/orc, readOnly: true }
            {{- if .template }}
            - { name: template, mountPath: /etc/orc, readOnly: true }
            {{- end }}
            {{- include "orc.secretMounts" .own }}
      volumes:
        - name: secret
          secret: { secretName: {{ .own.existingSecret | default (print .name "-token") | quote }}, defaultMode: 0440 }
        {{- if .template }}
        # As an annotation, the template is part of this pod, so a change restarts the bridge.
        - name: template
          downwardAPI:
            items: [{ path: template.json, fieldRef: { fieldPath: "metadata.annotations['orc.dev/template']" } }]
        {{- end }}
        {{- include "orc.secretVolumes" .own }}
{{- end }}
