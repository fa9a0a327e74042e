{{- define "orc.workerEnv" -}}
# With the address of each node, a worker can follow the leader.
- { name: NODES, value: {{ include "orc.addresses" . | quote }} }
- { name: HOME, value: /var/lib/orc }
- { name: ORC_WORKER_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: ORC_WORKER_FORGET_AFTER, value: 1h }
{{- end }}

{{- define "orc.worker" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "orc.metadata" (dict "root" .root "name" (print "orc-" .name)) | nindent 2 }}
spec:
  replicas: {{ include "orc.replicas" (dict "root" .root "count" .own.replicas) }}
  selector:
    matchLabels: &labels
      {{- include "orc.labels" .name | nindent 6 }}
  template:
    metadata:
      labels: *labels
      {{- include "orc.annotations" .own }}
    spec:
      {{- include "orc.pod" . | nindent 6 }}
      # This must exceed --drain-timeout.
      terminationGracePeriodSeconds: {{ add1 .own.drainMinutes | mul 60 }}
      {{- if .sandboxes }}
      # Kubernetes allows `procMount: Unmasked` only in a user namespace.
      hostUsers: false
      {{- end }}
      containers:
        - name: worker
          image: {{ .own.image | default (include "orc.image" .root) }}
          command:
            - sh
            - -euc
            - |
              . /run/secrets/orc/worker.env
              export ORC_ADDR=$NODES
              exec orc "$@"
            - orc
          args: {{ concat (list "worker") .own.args (list "--drain-timeout" (print .own.drainMinutes "m")) | toJson }}
          workingDir: /var/lib/orc
          env:
            {{- include "orc.env" (dict "own" .own "defaults" (include "orc.workerEnv" .root)) }}
          resources:
            {{- toYaml .own.resources | nindent 12 }}
          {{- include "orc.confined" . | nindent 10 }}
            {{- if .sandboxes }}
            # A sandbox can mount its own /proc only if no part of this one is covered.
            procMount: Unmasked
            {{- end }}
          volumeMounts:
            - { name: home, mountPath: /var/lib/orc }
            - { name: tmp, mountPath: /tmp }
            - { name: token, mountPath: /run/secrets/orc, readOnly: true }
            {{- include "orc.secretMounts" .own }}
      volumes:
        - { name: home, emptyDir: {} }
        - { name: tmp, emptyDir: {} }
        - name: token
          secret: { secretName: {{ .own.existingSecret | default (printf "orc-%s-token" .name) | quote }}, defaultMode: 0440 }
        {{- include "orc.secretVolumes" .own }}
{{- end }}
