{{- if include "larder.enabled" . }}
{{- /* Each right is one that the code uses: the tests fail on a request that is refused, and on a right that is not in their list. */}}
{{- range list "master" "operator" "node" "csi" "mounter" }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "larder.local" (list $ .) | nindent 2 }}
  {{- with (index $.Values .).serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: {{ has . (list "master" "operator" "node") }}
{{- end }}
---
{{ include "larder.rights" (list . "master" "ClusterRole" `
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [""], resources: [pods, persistentvolumes, namespaces], verbs: [get]}
`) }}
---
{{ include "larder.rights" (list . "node" "ClusterRole" `
- {apiGroups: [""], resources: [nodes], verbs: [watch]}
`) }}
---
{{- $forPool := dict }}
{{- if include "larder.hasPool" . }}
{{- $_ := set $forPool "master" `- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get]}` }}
{{- $_ := set $forPool "operator" `- {apiGroups: [apps], resources: [statefulsets], resourceNames: [larder-pool], verbs: [get]}
- {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [larder-pool], verbs: [patch]}` }}
{{- end }}
{{ include "larder.rights" (list . "master" "Role" (print `
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [secrets], resourceNames: [larder-ca], verbs: [get, patch]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [larder-ca], verbs: [create, patch]}
` (get $forPool "master"))) }}
---
{{ include "larder.rights" (list . "operator" "ClusterRole" `
- {apiGroups: [larder.dev], resources: [datasets, datasetgrants], verbs: [get, list, watch, patch]}
- {apiGroups: [larder.dev], resources: [datasets], verbs: [create, delete]}
- {apiGroups: [larder.dev], resources: [dataloads, dataevicts], verbs: [list, watch, delete]}
- {apiGroups: [larder.dev], resources: [dataloads], verbs: [create, patch]}
- {apiGroups: [storage.k8s.io], resources: [csinodes], verbs: [get]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [list, watch]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [list]}
- {apiGroups: [larder.dev], resources: [cachequotas], verbs: [list, watch]}
- {apiGroups: [larder.dev], resources: [cachenodes], verbs: [list, watch, create, patch, delete]}
- apiGroups: [larder.dev]
  resources: [datasets/status, datasetgrants/status, dataloads/status, dataevicts/status, cachequotas/status, cachenodes/status]
  verbs: [patch]
- {apiGroups: [""], resources: [persistentvolumes], verbs: [list, watch, create, patch, delete]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
- {apiGroups: [""], resources: [namespaces], verbs: [get]}
- {apiGroups: [""], resources: [limitranges], verbs: [list]}
- {apiGroups: [batch], resources: [jobs], verbs: [list]}
- {apiGroups: [""], resources: [nodes], verbs: [list, watch, patch]}
- {apiGroups: [""], resources: [pods, events], verbs: [list, watch]}
- {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
`) }}
---
{{ include "larder.rights" (list . "operator" "Role" (print `
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [larder-operator], verbs: [get, create, patch]}
- {apiGroups: [apps], resources: [daemonsets], verbs: [list, watch]}
- {apiGroups: [apps], resources: [controllerrevisions], verbs: [list]}
- {apiGroups: [""], resources: [pods], verbs: [delete]}
- {apiGroups: [""], resources: [secrets], resourceNames: [larder-upload-credentials], verbs: [get]}
` (get $forPool "operator"))) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "larder.meta" (list . "operator" "larder-credentials") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get]}
{{- range include "larder.liveNamespaces" (list . .Values.credentials.namespaces) | fromJsonArray }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  namespace: {{ . }}
  {{- include "larder.meta" (list $ "operator" "larder-credentials") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: larder-credentials}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- /* Who may view or edit a namespace may do so with its datasets. */}}
{{- range $role, $verbs := dict "view" "get, list, watch" "edit" "create, update, patch, delete, deletecollection" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- include "larder.meta" (list $ "operator" (print "larder-" $role)) | nindent 2 }}
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
rules:
  - {apiGroups: [larder.dev], resources: [datasets, datasetgrants, dataloads, dataevicts], verbs: [{{ $verbs }}]}
  {{- if include "larder.snapshotter" $ }}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots], verbs: [{{ $verbs }}]}
  {{- end }}
{{- end }}
{{- end }}
