{{- define "orc.restorePod" -}}
{{- $restore := .Values.restore }}
{{- $isByHand := eq $restore.backup "by-hand" }}
{{- $hasBackups := or .Values.backups.enabled (not $isByHand) -}}
{{ include "orc.maintenancePod" (dict "root" .) }}
containers:
  - name: restore
    image: {{ include "orc.image" . }}
    command:
      - sh
      - -euc
      - |
        {{- .Files.Get "files/restore.sh" | trim | nindent 8 }}
      - restore
      {{- if not $isByHand }}
      - {{ eq $restore.backup "latest" | ternary "/backups" (print "/backups/" $restore.backup) | quote }}
      {{- if $restore.allowMissing }}
      - --allow-missing
      {{- end }}
      {{- end }}
    workingDir: /var/lib/orc
    env: [{ name: CLAIM, value: {{ $restore.into }}-orc-0 }]
    resources:
      {{- toYaml .Values.nodes.resources | nindent 6 }}
    {{- include "orc.confined" . | nindent 4 }}
    volumeMounts:
      - { name: data, mountPath: /var/lib/orc }
      - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
      {{- if $hasBackups }}
      - { name: backups, mountPath: /backups, readOnly: true }
      {{- end }}
volumes:
  - name: data
    persistentVolumeClaim: { claimName: {{ $restore.into }}-orc-0 }
  {{- include "orc.keyVolume" . | nindent 2 }}
  {{- if $hasBackups }}
  {{- include "orc.backupsVolume" . | nindent 2 }}
  {{- end }}
{{- end }}

{{- if .Values.restore.backup }}
{{- $into := required "Set `restore.into` to a name for the new claims that you have never used, such as restored. The old claims stay" .Values.restore.into }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "orc.metadata" (dict "root" . "name" (print $into "-orc-0")) | nindent 2 }}
  annotations:
    {{- include "orc.keep" . | nindent 4 }}
spec:
  {{- include "orc.claim" .Values.storage | nindent 2 }}
---
# This outlasts the restore. Nodes start only on the claims that it names.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-claims") | nindent 2 }}
  annotations:
    {{- include "orc.keep" . | nindent 4 }}
data: { name: {{ quote $into }} }
---
{{ include "orc.job" (dict "root" . "name" "restore" "runsOnce" true "pod" (include "orc.restorePod" .)) }}
{{- end }}
