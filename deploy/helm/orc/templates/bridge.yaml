{{- range $name, $own := .Values.bridges }}
---
{{ include "orc.bridge" (dict
  "root" $ "own" $own "name" (print "orc-" $name) "component" "bridge" "args" $own.args "addresses" (include "orc.addresses" $)
) }}
{{- end }}
