{{- $s3 := .Values.s3 | default dict }}
{{- if and (include "larder.enabled" .) $s3.enabled }}
{{- if ne (list $s3.tlsSecret $s3.generateCertificate $s3.plaintext | compact | len) 1 }}
{{- fail "s3.enabled needs exactly one of s3.generateCertificate=true, s3.tlsSecret=NAME, or s3.plaintext=true to send data and pods' tokens unencrypted" }}
{{- end }}
{{- $authority := `- {apiGroups: [""], resources: [configmaps], resourceNames: [larder-s3-ca], verbs: [list, create, patch]}` }}
apiVersion: v1
kind: Service
metadata: {{- include "larder.local" (list . "s3") | nindent 2 }}
spec:
  selector: {app.kubernetes.io/name: larder-{{ include "larder.restricted" . | empty | ternary "node" "pool" }}}
  ports: [{name: s3, port: {{ $s3.plaintext | empty | ternary 443 80 }}, targetPort: s3}]
  {{- if semverCompare ">=1.34.0-0" .Capabilities.KubeVersion.Version }}
  trafficDistribution: PreferSameNode
  {{- else if semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version }}
  trafficDistribution: PreferClose
  {{- end }}
{{- if $s3.selfService }}
---
# A namespace asks for a key by binding this role, in a RoleBinding of the same name, to the operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "larder.meta" (list . "s3") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [larder-s3], verbs: [get, create, patch]}
  {{- if $s3.generateCertificate }}
  {{ $authority }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "larder.meta" (list . "s3" "larder-s3-requests") | nindent 2 }}
rules:
  - {apiGroups: [rbac.authorization.k8s.io], resources: [rolebindings], resourceNames: [larder-s3], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- include "larder.meta" (list . "s3" "larder-s3-requests") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: larder-s3-requests}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ .Release.Namespace }}}
{{- end }}
{{- /* The operator fills these Secrets. The release owns them, so that they go with it. */}}
{{- $secrets := list (list .Release.Namespace "larder-s3-keys") }}
{{- range include "larder.liveNamespaces" (list . $s3.namespaces) | fromJsonArray }}{{ $secrets = append $secrets (list . "larder-s3") }}{{ end }}
{{- range $secrets }}
{{- $meta := printf "namespace: %q\n%s" (first .) (include "larder.meta" (list $ "s3" (last .))) }}
---
apiVersion: v1
kind: Secret
metadata: {{- $meta | nindent 2 }}
type: larder.dev/s3
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $meta | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ last . }}], verbs: [get, create, patch]}
  {{- if and $s3.generateCertificate (eq (last .) "larder-s3") }}
  {{ $authority }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $meta | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ last . }}}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
