{{- define "orc.backupsVolume" -}}
- name: backups
  persistentVolumeClaim: { claimName: {{ .Values.backups.existingClaim | default "orc-backups" | quote }} }
{{- end }}

{{- /* Many storage classes bind a claim only for a pod. Without this one, `helm install --wait` would wait for the first backup. */}}
{{- define "orc.backupsCheckPod" -}}
{{ include "orc.pod" (dict "root" . "own" .Values.maintenance) }}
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
  jobTemplate:
    spec:
      backoffLimit: 2
      # A backup that hangs must not block all later ones.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            {{- include "orc.labels" "backup" | nindent 12 }}
        spec:
          restartPolicy: Never
          {{- include "orc.pod" (dict "root" . "own" .Values.maintenance) | nindent 10 }}
          containers:
            - name: backup
              image: {{ include "orc.image" . }}
              command: [orc, cluster, backup, /backups, --files, --keep, {{ quote (int $backups.keep) }}, --cluster-key, /run/secrets/orc/cluster.pem]
              env:
                - { name: ORC_ADDR, value: {{ include "orc.addresses" . | quote }} }
              resources: {{ toJson $backups.resources }}
              {{- include "orc.confined" . | nindent 14 }}
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
          volumes:
            {{- include "orc.backupsVolume" . | nindent 12 }}
            {{- include "orc.keyVolume" . | nindent 12 }}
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
