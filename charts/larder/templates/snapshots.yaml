{{- if and (include "larder.enabled" .) .Values.csi.snapshots }}
{{- if include "larder.restricted" . }}
{{- fail "csi.snapshots needs the CSI driver, which podSecurity.restricted leaves out" }}
{{- end }}
{{- if and (include "larder.connected" .) (not (.Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1")) }}
{{- fail "csi.snapshots needs the VolumeSnapshot CRDs and controller of kubernetes-csi/external-snapshotter; install them first" }}
{{- end }}
# The operator creates the Dataset.
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  {{- include "larder.meta" (list . "csi" "larder") | nindent 2 }}
  annotations: {snapshot.storage.kubernetes.io/is-default-class: "true"}
driver: csi.larder.dev
deletionPolicy: Delete
parameters: {dataset: {{ .Release.Namespace }}/larder-snapshots}
{{- $secrets := list }}
{{- with .Values.csi.snapshots.destination }}{{ $secrets = list (.secretRef).name ((.s3).caSecretRef).name | compact }}{{ end }}
{{- if $secrets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "larder.local" (list . "operator" "larder-snapshots") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson $secrets }}, verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "larder.local" (list . "operator" "larder-snapshots") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: larder-snapshots}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ .Release.Namespace }}}
{{- end }}
{{- end }}
