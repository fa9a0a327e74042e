{{- if .Values.workers.replicas }}
{{ include "orc.worker" (dict "root" . "own" .Values.workers "name" "worker") }}
{{- end }}
