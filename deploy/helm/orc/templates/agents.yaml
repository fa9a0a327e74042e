{{- if .Values.agents.replicas }}
{{ include "orc.worker" (dict "root" . "own" .Values.agents "name" "agents" "sandboxes" true) }}
{{- end }}
