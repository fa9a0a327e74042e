{{- define "orc.keyPod" -}}
{{ include "orc.maintenancePod" (dict "root" . "account" "orc-key") }}
containers:
  - name: key
    image: {{ include "orc.image" . }}
    command: [sh, -euc, {{ print (.Files.Get "files/api.sh") (.Files.Get "files/key.sh") | toJson }}]
    {{- include "orc.smallResources" . | nindent 4 }}
    {{- include "orc.confined" . | nindent 4 }}
    volumeMounts: [{ name: tmp, mountPath: /tmp }]
volumes: [{ name: tmp, emptyDir: { medium: Memory } }]
{{- end }}

{{- /* A restored cluster needs the key of its backup. */}}
{{- if not (or .Values.clusterKey.existingSecret .Values.restore.into) }}
{{ include "orc.job" (dict "root" . "name" "key" "pod" (include "orc.keyPod" .)) }}
---
{{ include "orc.account" (dict "root" . "name" "orc-key" "rules" (list
  (dict "resources" (list "secrets" "configmaps") "verbs" (list "create"))
  (dict "resources" (list "configmaps") "resourceNames" (list "orc-has-key" "orc-has-own-key") "verbs" (list "get"))
)) }}
{{- else }}
# Keeps the Job from creating a second key if the values later lack the first.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "orc.metadata" (dict "root" . "name" "orc-has-own-key") | nindent 2 }}
  annotations:
    {{- include "orc.keep" . | nindent 4 }}
{{- end }}
