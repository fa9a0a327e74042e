{{- $addresses := include "orc.eachNode" (dict "root" . "pattern" (print "https://orc-%d.orc-nodes." .Release.Namespace ".svc:7420")) }}
{{- $created := dict }}
{{- $takesForks := dict }}
{{- range $pool, $own := .Values.pools }}
{{- $name := print "orc-pool-" $pool }}
{{- $namespace := $own.namespace | default (print $.Release.Namespace "-jobs") }}
{{- if eq $namespace $.Release.Namespace }}
{{- fail (printf "pools.%s.namespace is that of the nodes, where the pool could read the cluster key. Name another namespace" $pool) }}
{{- end }}
{{- $allowsForks := or (not (empty $own.allowForks)) (has "--allow-forks" ($own.args | default list)) }}
{{- if ne $allowsForks (dig $namespace $allowsForks $takesForks) }}
{{- fail (printf "A pool with allowForks shares the namespace %s with a pool for trusted jobs, whose Secrets are there. Give it its own `namespace`" $namespace) }}
{{- end }}
{{- $_ := set $takesForks $namespace $allowsForks }}
{{- if dig "createNamespace" true $own }}
{{- $_ := set $created $namespace true }}
{{- end }}

{{- $args := list "kubernetes" "--name" $pool "--namespace" $namespace "--image" (include "orc.image" $) "--template" "/etc/orc/template.json" }}
{{- with $own.limit }}{{ $args = concat $args (list "--limit" (toString (int .))) }}{{ end }}
{{- with $own.defaultImage | default $.Values.workers.image }}{{ $args = concat $args (list "--default-image" .) }}{{ end }}
{{- range $label, $value := $own.labels }}{{ $args = concat $args (list "--label" (printf "%s=%v" $label $value)) }}{{ end }}
{{- if $own.allowForks }}{{ $args = append $args "--allow-forks" }}{{ end }}
---
{{ include "orc.bridge" (dict
  "root" $ "own" $own "name" $name "component" "pool" "args" (concat $args ($own.args | default list))
  "addresses" $addresses "account" $name "template" (toJson ($own.template | default dict))
) }}
---
{{ include "orc.account" (dict
  "root" $ "name" $name "namespace" $namespace
  "rules" (list
    (dict "resources" (list "pods" "secrets") "verbs" (list "create" "list" "delete"))
    (dict "resources" (list "events") "verbs" (list "list"))
  )
) }}
---
# No pod reaches the services of a job.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: {{ $name }}, namespace: {{ quote $namespace }} }
spec:
  podSelector: { matchLabels: { orc.dev/pool: {{ quote $pool }} } }
  policyTypes: [Ingress]
{{- end }}
{{- range $namespace, $_ := $created }}
---
apiVersion: v1
kind: Namespace
metadata:
  name: {{ quote $namespace }}
  labels: { pod-security.kubernetes.io/enforce: restricted }
  # The namespace may hold objects that the chart did not create.
  annotations:
    {{- include "orc.keep" . | nindent 4 }}
{{- end }}
