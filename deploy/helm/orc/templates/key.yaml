{{- define "orc.keyPod" -}}
{{ include "orc.pod" (dict "root" . "own" .Values.maintenance "account" "orc-key") }}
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
  (dict "resources" (list "configmaps") "resourceNames" (list "orc-has-key") "verbs" (list "get"))
)) }}
{{- end }}
