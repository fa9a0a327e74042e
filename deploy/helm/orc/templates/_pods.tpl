{{- /* Parts that the pods share. `root` is the chart's context, and `own` holds the values of one workload. */}}

{{- define "orc.image" -}}
{{ required "Set `image` to the image of orc in your registry, such as registry.example.com/orc:0.3.0" .Values.image }}
{{- end }}

{{- /* Selectors cannot change, and those of release 0.3.0 have only these labels. */}}
{{- define "orc.labels" -}}
app.kubernetes.io/name: orc
app.kubernetes.io/component: {{ . }}
{{- end }}

{{- define "orc.metadata" -}}
name: {{ .name }}
namespace: {{ quote .root.Release.Namespace }}
{{- end }}

{{- define "orc.pod" -}}
# The Service `orc` would otherwise set ORC_PORT and similar variables.
enableServiceLinks: false
automountServiceAccountToken: {{ not (empty .account) }}
{{- with .account }}
serviceAccountName: {{ . }}
{{- end }}
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .account | empty | ternary (.own.pod | default dict) (omit (.own.pod | default dict) "serviceAccountName") }}
{{ toYaml . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # By default, each start would open private files to the group.
  fsGroupChangePolicy: OnRootMismatch
  {{- if .sandboxes }}
  # The default profiles forbid the namespaces and mounts of bubblewrap.
  seccompProfile: { type: Unconfined }
  appArmorProfile: {{ toJson .own.appArmorProfile }}
  {{- else }}
  seccompProfile: { type: RuntimeDefault }
  {{- end }}
{{- end }}

{{- /* These pods have the cluster key. The nodes' own account may have rights to S3, which they do not need. */}}
{{- define "orc.maintenancePod" -}}
{{- $pod := .root.Values.maintenance.pod | default (omit (.root.Values.nodes.pod | default dict) "serviceAccountName") -}}
{{ include "orc.pod" (dict "root" .root "own" (dict "pod" $pod) "account" .account) }}
{{- end }}

{{- define "orc.confined" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- /* The next three begin with a line break, and are empty without their value. */}}
{{- define "orc.annotations" }}
{{- with .annotations }}
      annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "orc.secretMounts" }}
{{- range $index, $name := .secrets }}
            - { name: secret-{{ $index }}, mountPath: /run/secrets/{{ $name }}, readOnly: true }
{{- end }}
{{- end }}

{{- define "orc.secretVolumes" }}
{{- range $index, $name := .secrets }}
        - name: secret-{{ $index }}
          secret: { secretName: {{ quote $name }}, defaultMode: 0440 }
{{- end }}
{{- end }}

{{- /* `defaults` has one variable on each line. A variable of `own.env` replaces the one with its name. */}}
{{- define "orc.env" }}
{{- $lines := print .defaults "\n" }}
{{- range .own.env }}
{{- $lines = regexReplaceAll (printf "(?m)^- \\{ name: %s,.*\n" (regexQuoteMeta .name)) $lines "" }}
{{- $lines = print $lines "- " (toJson .) "\n" }}
{{- end }}
{{- trim $lines | nindent 12 }}
{{- end }}

{{- define "orc.keyVolume" -}}
- name: cluster-key
  secret: { secretName: {{ .Values.clusterKey.existingSecret | default "orc-cluster-key" | quote }}, defaultMode: 0440 }
{{- end }}

{{- /* Lists all nodes. The %d of `pattern` stands for a pod's number. */}}
{{- define "orc.eachNode" }}
{{- range until (int .root.Values.nodes.replicas) }}{{ if . }},{{ end }}{{ printf $.pattern . }}{{ end }}
{{- end }}

{{- define "orc.addresses" }}
{{- include "orc.eachNode" (dict "root" . "pattern" "https://orc-%d.orc-nodes:7420") }}
{{- end }}

{{- /* The annotations that keep Helm, Argo CD and Flux from deleting an object. */}}
{{- define "orc.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
argocd.argoproj.io/compare-options: IgnoreExtraneous
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end }}

{{- define "orc.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: { storage: {{ .size }} }
{{- end }}

{{- /* A Job cannot change, so its name ends with a hash of its pod. An unchanged Job does not run again. */}}
{{- define "orc.job" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "orc.metadata" (dict "root" .root "name" (printf "orc-%s-%s" .name (sha256sum .pod | trunc 8))) | nindent 2 }}
  labels:
    {{- include "orc.labels" .name | nindent 4 }}
spec:
  backoffLimit: {{ if .runsOnce }}0{{ else }}10{{ end }}
  template:
    metadata:
      labels:
        {{- include "orc.labels" .name | nindent 8 }}
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      {{- .pod | nindent 6 }}
{{- end }}

{{- define "orc.smallResources" -}}
resources:
  requests: { cpu: 10m, memory: 64Mi }
  limits: { memory: 256Mi }
{{- end }}

{{- /* A service account with a Role of the same name. The Role is in `namespace`, or beside the account. */}}
{{- define "orc.account" -}}
{{- $namespace := .namespace | default .root.Release.Namespace -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "orc.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: {{ .name }}, namespace: {{ quote $namespace }} }
rules:
  {{- range .rules }}
  - {{ toJson (merge (dict "apiGroups" (list "")) .) }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: {{ .name }}, namespace: {{ quote $namespace }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .name }} }
subjects: [{ kind: ServiceAccount, name: {{ .name }}, namespace: {{ quote .root.Release.Namespace }} }]
{{- end }}

{{- define "orc.replicas" }}
{{- if or .root.Values.stopWorkers .root.Values.restore.backup }}0{{ else }}{{ .count }}{{ end }}
{{- end }}
