{{- /* Only this Job, the nodes and the backups get the cluster key. It stays off the machines that run only scripts. */}}
{{- define "orc.tokensPod" -}}
{{ include "orc.maintenancePod" (dict "root" .root "account" "orc-tokens") }}
containers:
  - name: tokens
    image: {{ include "orc.image" .root }}
    command: [sh, -euc, {{ print (.root.Files.Get "files/api.sh") (.root.Files.Get "files/tokens.sh") .calls | toJson }}]
    env:
      - { name: ORC_ADDR, value: {{ include "orc.addresses" .root | quote }} }
      # A restored cluster may lack the tokens, so this Job must run again.
      - { name: RESTORED_INTO, value: {{ quote .root.Values.restore.into }} }
    {{- include "orc.smallResources" . | nindent 4 }}
    {{- include "orc.confined" . | nindent 4 }}
    volumeMounts:
      - { name: tmp, mountPath: /tmp }
      - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
volumes:
  - { name: tmp, emptyDir: { medium: Memory } }
  {{- include "orc.keyVolume" .root | nindent 2 }}
{{- end }}

{{- $tokens := dict }}
{{- range $name, $own := dict "worker" .Values.workers "agents" .Values.agents }}
{{- if and $own.replicas (not $own.existingSecret) }}{{ $_ := set $tokens $name "worker.env --role worker" }}{{ end }}
{{- end }}
{{- range $name, $own := .Values.pools }}
{{- if not $own.existingSecret }}{{ $_ := set $tokens (print "pool-" $name) "bridge.env --role worker" }}{{ end }}
{{- end }}
{{- range $name, $own := .Values.bridges }}
{{- if not $own.existingSecret }}{{ $_ := set $tokens $name "bridge.env --role developer --role worker" }}{{ end }}
{{- end }}

{{- $calls := "" }}
{{- $secrets := list }}
{{- range $name, $arguments := $tokens }}
{{- $calls = printf "%stoken orc-%s %s\n" $calls $name $arguments }}
{{- $secrets = append $secrets (printf "orc-%s-token" $name) }}
{{- end }}
{{- if and $tokens (not .Values.restore.backup) }}
{{ include "orc.job" (dict "root" . "name" "tokens" "pod" (include "orc.tokensPod" (dict "root" . "calls" $calls))) }}
---
{{ include "orc.account" (dict "root" . "name" "orc-tokens" "rules" (list
  (dict "resources" (list "secrets") "resourceNames" $secrets "verbs" (list "create" "patch"))
)) }}
{{- end }}
