{{- /* (list ROOT NAME WHEN IMAGE ARGS RULES [CLUSTER RULES]): a job with an account of its own, which are gone again once it has succeeded. */}}
{{- define "larder.hook" }}
{{- $root := index . 0 }}{{ $name := index . 1 }}
{{- $annotations := dict "helm.sh/hook" (index . 2) "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $first := merge (dict "helm.sh/hook-weight" "-1") $annotations | toJson }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "larder.local" (list $root $name) | nindent 2 }}
  annotations: {{ $first }}
---
{{ include "larder.rights" (list $root $name "Role" (index . 5) $first) }}
{{- if gt (len .) 6 }}
---
{{ include "larder.rights" (list $root $name "ClusterRole" (index . 6) $first) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "larder.local" (list $root $name) | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/hook-output-log-policy" "hook-failed") $annotations | toJson }}
spec:
  backoffLimit: 0
  template:
    spec:
      {{- include "larder.pod" (list $root $name $root.Values.operator) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: {{ $name }}
          {{- include "larder.image" (list $root (index . 3)) | nindent 10 }}
          {{- include "larder.unprivileged" . | nindent 10 }}
          args: {{ index . 4 | toJson }}
          resources: {{ toJson $root.Values.operator.resources }}
          volumeMounts: [{name: work, mountPath: /run/work}]
      volumes:
        - {name: work, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
{{- end }}

{{- $authority := print .Release.Namespace "/larder-ca" }}

{{- /* The key is made in the cluster: one that a template made would stand in the release, and in whatever keeps rendered charts. */}}
{{- include "larder.hook" (list . "ca" "pre-install,pre-upgrade" "master"
      (list "ca" "init" "--ca=/run/work" (print "--domain=" .Release.Namespace ".larder") (print "--secret=" $authority)) `
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [secrets], resourceNames: [larder-ca], verbs: [get, patch]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [larder-ca], verbs: [create, patch]}
`) }}

{{- if and .Values.podSecurity.label (ne .Release.Namespace "default") }}{{/* which is everybody's */}}
{{- $rules := printf `
- {apiGroups: [""], resources: [namespaces], resourceNames: [%q], verbs: [patch]}
` .Release.Namespace }}
{{- include "larder.hook" (list . "label" "pre-install" "operator" (list "--kubernetes=pod" (print "--privileged=" .Release.Namespace)) $rules) }}
{{- /* Hooks of one weight run in the order of their names: this one after the sweep, which needs the label. */}}
{{- include "larder.hook" (list . "unlabel" "post-delete" "operator" (list "--kubernetes=pod" (print "--unlabel=" .Release.Namespace)) $rules) }}
{{- end }}

{{- include "larder.hook" (list . "uninstall" "pre-delete" "operator" (list "--kubernetes=pod" (print "--uninstall=" $authority)) `
- {apiGroups: [""], resources: [secrets, configmaps], resourceNames: [larder-ca], verbs: [delete]}
` `
- {apiGroups: [larder.dev], resources: [datasets, datasetgrants], verbs: [list, watch, delete]}
- {apiGroups: [larder.dev], resources: [dataloads, dataevicts, cachequotas, cachenodes], verbs: [list, watch]}
- {apiGroups: [""], resources: [persistentvolumes, persistentvolumeclaims, nodes], verbs: [list, watch]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
`) }}

{{- if .Values.node.wipe }}
{{- include "larder.hook" (list . "sweep" "post-delete" "operator" (list "--kubernetes=pod" (print "--swept=" .Release.Namespace "/larder-sweeper")) `
- {apiGroups: [apps], resources: [daemonsets], resourceNames: [larder-sweeper], verbs: [get]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
`) }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "larder.local" (list . "sweeper") | nindent 2 }}
  annotations: {helm.sh/hook: post-delete, helm.sh/hook-weight: "-1", helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  selector:
    matchLabels: {{- include "larder.selector" "sweeper" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "larder.selector" "sweeper" | nindent 8 }}
    spec:
      {{- include "larder.pod" (list . "sweep" .Values.node) | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      # Not before the three have ended there; and none of a new installation starts beside it.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              namespaceSelector: {}
              labelSelector:
                matchExpressions:
                  - {key: app.kubernetes.io/name, operator: In, values: [larder-mounter, larder-node, larder-csi]}
      initContainers:
        - name: mounter
          {{- include "larder.image" (list . "mounter") | nindent 10 }}
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          args:
            - --wipe
            - "65532"
            {{- range list "mounts" "dram" "node" }}
            - /run/larder/default/{{ . }}
            {{- end }}
            - /var/lib/larder/state
            {{- range .Values.node.disks }}
            - {{ .path }}/larder
            {{- end }}
          resources: {{ toJson .Values.mounter.resources }}
          volumeMounts: {{- include "larder.hostMounts" . | nindent 12 }}
      containers:
        - name: done
          {{- include "larder.image" (list . "mounter") | nindent 10 }}
          {{- include "larder.unprivileged" . | nindent 10 }}
          args: [--idle]
          resources: {{ toJson .Values.mounter.resources }}
      volumes: {{- include "larder.hostVolumes" . | nindent 8 }}
{{- end }}
