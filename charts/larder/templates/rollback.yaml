{{- if and (include "larder.enabled" .) (include "larder.connected" .) }}
{{- /*
A rollback to the first release takes away the rights with which the exiting operator replaces the mounters. Helm leaves hook
resources alone, so they are granted by a hook too. The second copy deletes them on uninstall.
*/}}
{{- range $when, $policy := dict "pre-upgrade" "before-hook-creation" "post-delete" "before-hook-creation,hook-succeeded" }}
{{- $annotations := dict "helm.sh/hook" $when "helm.sh/hook-delete-policy" $policy | toJson }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "larder.local" (list $ "operator" "larder-rollback") | nindent 2 }}
  annotations: {{ $annotations }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], verbs: [list, watch]}
  - {apiGroups: [apps], resources: [controllerrevisions], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "larder.local" (list $ "operator" "larder-rollback") | nindent 2 }}
  annotations: {{ $annotations }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: larder-rollback}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
