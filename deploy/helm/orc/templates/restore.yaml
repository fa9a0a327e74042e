{{- with .Values.restore.backup }}
{{- $claim := print (required "Set `restore.into` to a name for the new claims, such as restored. The old claims stay" $.Values.restore.into) "-orc-0" }}
{{- $isByHand := eq . "by-hand" }}
{{- $hasBackups := or $.Values.backups.enabled (not $isByHand) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "orc.metadata" (dict "root" $ "name" $claim) | nindent 2 }}
  annotations:
    {{- include "orc.keep" . | nindent 4 }}
spec:
  {{- include "orc.claim" $.Values.storage | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "orc.metadata" (dict "root" $ "name" "orc-restore") | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- include "orc.pod" (dict "root" $ "own" $.Values.maintenance) | nindent 6 }}
      terminationGracePeriodSeconds: 1
      containers:
        - name: restore
          image: {{ include "orc.image" $ }}
          {{- if $isByHand }}
          command: [sleep, 1d]
          {{- else }}
          command: [orc, cluster, restore, {{ eq . "latest" | ternary "/backups" (print "/backups/" .) | quote }}, --data-dir, data, --cluster-key, /run/secrets/orc/cluster.pem]
          {{- end }}
          workingDir: /var/lib/orc
          resources:
            {{- toYaml $.Values.nodes.resources | nindent 12 }}
          {{- include "orc.confined" . | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
            {{- if $hasBackups }}
            - { name: backups, mountPath: /backups, readOnly: true }
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: {{ $claim }} }
        {{- include "orc.keyVolume" $ | nindent 8 }}
        {{- if $hasBackups }}
        {{- include "orc.backupsVolume" $ | nindent 8 }}
        {{- end }}
{{- end }}
