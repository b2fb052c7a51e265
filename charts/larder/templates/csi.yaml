{{- if include "larder.mounts" . }}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  {{- include "larder.meta" (list . "csi" "csi.larder.dev") | nindent 2 }}
  annotations: {larder.dev/namespace: {{ quote .Release.Namespace }}}
spec:
  attachRequired: false
  podInfoOnMount: true
  fsGroupPolicy: None
  # Lets the driver restore a lost mount.
  requiresRepublish: true
  tokenRequests:
    - {audience: larder, expirationSeconds: 3600}
  {{- /* Without a list of the cluster's kinds, KubeVersion may be only Helm's built-in default. */}}
  {{- if and (semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version) (.Capabilities.APIVersions.Has "storage.k8s.io/v1/CSIDriver") }}
  serviceAccountTokenInSecrets: true
  {{- end }}
  volumeLifecycleModes: [Persistent{{ if include "larder.declaresInline" . }}, Ephemeral{{ end }}]
{{- $classes := .Values.csi.storageClasses | default dict }}
{{- if .Values.csi.snapshots }}
{{- $classes = merge (deepCopy $classes) (hasKey $classes "larder-scratch" | ternary dict
      (dict "larder-scratch" (dict "datasetSpec" (dict "write" (dict "mode" "Scratch")) "enforceSize" true))) }}
{{- end }}
{{- range $name, $parameters := $classes }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{- include "larder.meta" (list $ "csi" (quote $name)) | nindent 2 }}
  {{- if $parameters.shared }}
  annotations: {larder.dev/shared: "true"}
  {{- end }}
provisioner: csi.larder.dev
{{- if $parameters.enforceSize }}
allowVolumeExpansion: true
{{- end }}
{{- with $parameters.reclaimPolicy }}
reclaimPolicy: {{ . }}
{{- end }}
parameters: {{ include "larder.classParameters" $parameters }}
{{- end }}
{{- if include "larder.provisioner" . }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "larder.local" (list . "provisioner") | nindent 2 }}
---
{{- $snapshots := include "larder.snapshotter" . }}
{{ include "larder.rights" (list . "provisioner" "ClusterRole" (print `
- {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, watch]}
` (ternary "" `- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotclasses], verbs: [get, list, watch]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots], verbs: [get, list, watch, update]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [get, list, watch, update, patch]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents/status], verbs: [update, patch]}
- {apiGroups: [larder.dev], resources: [datasets], verbs: [get]}
- {apiGroups: [larder.dev], resources: [datasetgrants], verbs: [list]}
` (empty $snapshots)))) }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "larder.workload" (list $ "provisioner" .Values.csi) }}
    spec:
      {{- if $snapshots }}
      {{- include "larder.besideNode" (list . "provisioner" .Values.csi.podSecurityContext) | trim | nindent 6 }}
      {{- else }}
      {{- include "larder.pod" (list . "provisioner" .Values.operator) | nindent 6 }}
      {{- include "larder.affinity" (list . (pick (.Values.operator.affinity | default dict) "nodeAffinity") list) | nindent 6 }}
      {{- include "larder.securityContext" (list dict .Values.csi.podSecurityContext) | nindent 6 }}
      {{- end }}
      containers:
        - name: csi
          {{- include "larder.image" (list . "csi") | nindent 10 }}
          {{- include "larder.unprivileged" .Values.csi | nindent 10 }}
          {{- include "larder.probes" "/readyz" | nindent 10 }}
          args:
            - --endpoint=/run/csi/csi.sock
            {{- if $snapshots }}
            - --snapshots=unix:/run/larder/node/node.sock
            - --kubernetes=pod
            {{- end }}
            - --metrics=[$(POD_IP)]:7079
            {{- include "larder.logArgs" . | nindent 12 }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          resources: {{ toJson .Values.csi.resources }}
          volumeMounts:
            - {name: socket, mountPath: /run/csi}
            {{- if $snapshots }}
            - {name: node, mountPath: /run/larder/node, readOnly: true}
            {{- end }}
        - name: provisioner
          image: {{ include "larder.provisioner" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- include "larder.unprivileged" .Values.csi | nindent 10 }}
          args: [--csi-address=/run/csi/csi.sock, --extra-create-metadata]
          resources: {{ toJson .Values.csi.resources }}
          volumeMounts: [{name: socket, mountPath: /run/csi}]
        {{- if $snapshots }}
        - name: snapshotter
          image: {{ $snapshots }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- include "larder.unprivileged" .Values.csi | nindent 10 }}
          # A call lasts until the snapshot is captured, or for five minutes; then it is repeated. The driver runs up to 64
          # captures, and each occupies a worker.
          args: [--csi-address=/run/csi/csi.sock, --extra-create-metadata, --timeout=330s, --retry-interval-max=30s, --worker-threads=80]
          resources: {{ toJson .Values.csi.resources }}
          volumeMounts: [{name: socket, mountPath: /run/csi}]
        {{- end }}
      volumes:
        - {name: socket, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
        {{- if $snapshots }}
        - {name: node, hostPath: {path: /run/larder/kubernetes/node, type: DirectoryOrCreate}}
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}} # two controllers would take the same snapshot
        {{- end }}
  # Two at once would make the same volume, so nobody is elected.
  replicas: 1
{{- end }}
{{- end }}
