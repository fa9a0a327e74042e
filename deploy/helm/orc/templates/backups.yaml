{{- define "orc.backupsVolume" -}}
- name: backups
  persistentVolumeClaim: { claimName: {{ .Values.backups.existingClaim | default "orc-backups" | quote }} }
{{- end }}

{{- /* Many storage classes bind a claim only for a pod. Without this one, `helm install --wait` would wait for the first backup. */}}
{{- define "orc.backupsCheckPod" -}}
{{ include "orc.maintenancePod" (dict "root" .) }}
containers:
  - name: check
    image: {{ include "orc.image" . }}
    command: [sh, -euc, "touch /backups/.writable; rm -f /backups/.writable"]
    {{- include "orc.smallResources" . | nindent 4 }}
    {{- include "orc.confined" . | nindent 4 }}
    volumeMounts: [{ name: backups, mountPath: /backups }]
volumes:
  {{- include "orc.backupsVolume" . | nindent 2 }}
{{- end }}

{{- define "orc.backupsJob" -}}
jobTemplate:
  spec:
    backoffLimit: 2
    # A backup that hangs must not block all later ones.
    activeDeadlineSeconds: 21600
    template:
      metadata:
        labels:
          {{- include "orc.labels" .name | nindent 10 }}
      spec:
        restartPolicy: Never
        terminationGracePeriodSeconds: 1
        {{- include "orc.maintenancePod" (dict "root" .root) | nindent 8 }}
        containers:
          - name: {{ .name }}
            image: {{ include "orc.image" .root }}
            command: {{ toJson .command }}
            env:
              - { name: ORC_ADDR, value: {{ include "orc.addresses" .root | quote }} }
            resources: {{ toJson .root.Values.backups.resources }}
            {{- include "orc.confined" . | nindent 12 }}
            volumeMounts:
              - { name: backups, mountPath: /backups }
              - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
        volumes:
          {{- include "orc.backupsVolume" .root | nindent 10 }}
          {{- include "orc.keyVolume" .root | nindent 10 }}
{{- end }}

{{- $backups := .Values.backups }}
{{- if $backups.enabled }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backups.schedule }}
  concurrencyPolicy: Forbid
  # New backups would push out the older ones before the restored cluster is checked.
  suspend: {{ or .Values.stopWorkers (not (empty .Values.restore.backup)) }}
  {{- $command := list "orc" "cluster" "backup" "/backups" "--files" "--keep" (toString (int $backups.keep)) "--cluster-key" "/run/secrets/orc/cluster.pem" }}
  {{- include "orc.backupsJob" (dict "root" . "name" "backup" "command" $command) | nindent 2 }}
---
# Never runs by itself. A Job made from it lets a person work with the backups.
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-shell") | nindent 2 }}
spec:
  schedule: "@yearly"
  suspend: true
  {{- include "orc.backupsJob" (dict "root" . "name" "shell" "command" (list "sleep" "6h")) | nindent 2 }}
---
{{ include "orc.job" (dict "root" . "name" "backups-check" "pod" (include "orc.backupsCheckPod" .)) }}
{{- if not $backups.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-backups") | nindent 2 }}
  annotations:
    {{- include "orc.keep" . | nindent 4 }}
spec:
  {{- include "orc.claim" $backups | nindent 2 }}
{{- end }}
{{- end }}
