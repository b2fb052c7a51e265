{{- if include "larder.enabled" . }}
{{- if include "larder.platform" (list . "priorityQuota" true) }}
---
# GKE admits pods of the system priority classes only where a quota covers them. This one is not meant to limit anything.
apiVersion: v1
kind: ResourceQuota
metadata: {{- include "larder.local" (list . "all" "larder-critical-pods") | nindent 2 }}
spec:
  hard: {pods: 1M}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical]}
{{- end }}
{{- if include "larder.openshift" . }}
{{- $constraints := dict "nonroot-v2" (list "master" "operator" "provisioner" "drain-guard" "pool") }}
{{- if include "larder.mounts" . }}{{ $_ := set $constraints "privileged" (list "mounter" "node" "csi" "browser") }}{{ end }}
{{- if and $constraints.privileged (include "larder.snapshotter" .) }}
{{- $_ := set $constraints "privileged" (append $constraints.privileged "provisioner") }}{{ end }}
{{- range $scc, $accounts := $constraints }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "larder.local" (list $ "all" (print "larder-scc-" $scc)) | nindent 2 }}
rules:
  {{ include "larder.sccRule" $scc }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "larder.local" (list $ "all" (print "larder-scc-" $scc)) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: larder-scc-{{ $scc }}}
subjects:
  {{- range $accounts }}
  - {kind: ServiceAccount, name: larder-{{ . }}, namespace: {{ $.Release.Namespace }}}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
