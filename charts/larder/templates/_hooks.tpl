{{/* A hook Job that runs larder-operator under its own account. Helm deletes all of it after success.
Takes a dict of root, name, when, args and rules, and optionally job (its name), clusterRules and scc. */}}
{{- define "larder.hook" }}
{{- $root := .root }}{{ $operator := $root.Values.operator }}{{ $job := .job | default (print "larder-" .name) }}
{{- $annotations := dict "helm.sh/hook" .when "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $first := merge (dict "helm.sh/hook-weight" "-2") $annotations | toJson }}
{{- $args := prepend .args "--kubernetes=pod" }}{{ $rules := trim .rules }}
{{- if hasSuffix "-delete" .when }}
{{- /* The Job first verifies that Helm is uninstalling the release, and otherwise does nothing. */}}
{{- $args = append $args (printf "--if-uninstalling=%s/%s/%s" $root.Release.Namespace $root.Release.Name $job) }}
{{- $rules = printf `%s
- {apiGroups: [batch], resources: [jobs], resourceNames: [%s], verbs: [get]}
- {apiGroups: [""], resources: [secrets], verbs: [list]}` $rules $job }}
{{- end }}
{{- if include "larder.openshift" $root }}
{{- $rules = printf "%s\n%s" $rules (include "larder.sccRule" (.scc | default "nonroot-v2")) }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "larder.local" (list $root .name) | nindent 2 }}
  annotations: {{ $first }}
---
{{ include "larder.rights" (list $root .name "Role" $rules $first) }}
{{- if .clusterRules }}
---
{{ include "larder.rights" (list $root .name "ClusterRole" .clusterRules $first) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "larder.local" (list $root .name $job) | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/hook-output-log-policy" "hook-failed") $annotations | toJson }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ merge dict ($operator.podLabels | default dict) ($root.Values.commonLabels | default dict) (include "larder.noSidecars" . | fromYaml) | toJson }}
      annotations: {{ merge dict ($operator.podAnnotations | default dict) (include "larder.noSidecars" . | fromYaml) | toJson }}
    spec:
      {{- /* No priority class: hooks run while the ResourceQuota for it does not exist. */}}
      {{- include "larder.pod" (list $root .name (omit $operator "priorityClassName")) | nindent 6 }}
      {{- include "larder.affinity" (list $root (pick ($operator.affinity | default dict) "nodeAffinity") list) | nindent 6 }}
      {{- include "larder.securityContext" (list dict $operator.podSecurityContext) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: {{ .name }}
          {{- include "larder.image" (list $root "operator") | nindent 10 }}
          {{- include "larder.unprivileged" $operator | nindent 10 }}
          args: {{ toJson $args }}
          resources: {{ toJson $operator.resources }}
{{- end }}
