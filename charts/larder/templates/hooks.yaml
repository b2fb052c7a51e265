{{- if include "larder.enabled" . }}
{{- $namespace := .Release.Namespace }}
{{- $uninstalls := include "larder.helmHooks" . }}

{{- if and .Values.podSecurity.label (include "larder.mounts" .) (ne $namespace "default") }}
{{- $rules := printf `- {apiGroups: [""], resources: [namespaces], resourceNames: [%q], verbs: [patch]}` $namespace }}
{{- $label := dict "root" . "name" "label" "when" "pre-install" "args" (list (print "--privileged=" $namespace)) "rules" $rules }}
{{- /* Jobs are immutable, so for kubectl apply a changed Job needs a new name. */}}
{{- include "larder.hook" (set $label "job" (print "larder-label-" (include "larder.hook" $label | sha256sum | trunc 8))) }}
{{- if $uninstalls }}
{{- /* Hooks of equal weight run in name order, so this follows the sweep, which needs the label. */}}
{{- include "larder.hook" (dict "root" . "name" "unlabel" "when" "post-delete" "args" (list (print "--unlabel=" $namespace)) "rules" $rules) }}
{{- end }}
{{- end }}

{{- if not (has (include "larder.installedStorage" .) (list "" .Values.master.storage)) }}
{{- include "larder.hook" (dict "root" . "name" "enlarge" "when" "pre-upgrade" "args" (list (print "--enlarge=" $namespace "/" .Values.master.storage)) "rules" `
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  resourceNames: [state-larder-master-1, state-larder-master-2, state-larder-master-3, state-larder-master-4, state-larder-master-5]
  verbs: [get, patch]
`) }}
{{- end }}

{{- if $uninstalls }}
{{- include "larder.hook" (dict "root" . "name" "uninstall" "when" "pre-delete" "args" (list (print "--uninstall=" $namespace "/larder-ca")) "rules" `
- {apiGroups: [""], resources: [secrets, configmaps], resourceNames: [larder-ca], verbs: [delete]}
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [larder-operator], verbs: [get]}
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  resourceNames: [state-larder-master-1, state-larder-master-2, state-larder-master-3, state-larder-master-4, state-larder-master-5]
  verbs: [delete]
` "clusterRules" `
- {apiGroups: [larder.dev], resources: [datasets, datasetgrants], verbs: [list, watch, delete]}
- {apiGroups: [larder.dev], resources: [datasets], verbs: [patch]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [list, watch]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [list]}
- {apiGroups: [larder.dev], resources: [dataloads, dataevicts, cachequotas, cachenodes], verbs: [list, watch]}
- {apiGroups: [""], resources: [persistentvolumes, persistentvolumeclaims, nodes], verbs: [list, watch]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
`) }}
{{- end }}

{{- if and $uninstalls .Values.node.wipe (include "larder.mounts" .) }}
{{- $sweepers := list }}
{{- $annotations := dict "helm.sh/hook" "post-delete" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- range $pool := include "larder.pools" . | fromJsonArray }}
{{- $sweepers = append $sweepers (list "larder-sweeper" $pool.name | compact | join "-") }}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "larder.workload" (list $ "sweeper" (set (deepCopy $.Values.mounter) "annotations" $annotations) $pool.name) }}
    spec:
      {{- /* No node has this label. The sweep Job removes the selector once it has verified the uninstall. */}}
      {{- $selector := merge (dict "larder.dev/sweeper" "disabled") ($pool.nodeSelector | default dict) }}
      {{- include "larder.pod" (list $ "sweep" (dict "nodeSelector" $selector "tolerations" $pool.tolerations)) | nindent 6 }}
      {{- include "larder.hostAffinity" (list $ $pool (list "larder-mounter" "larder-node" "larder-csi" "larder-browser")) | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      initContainers:
        - name: mounter
          {{- include "larder.image" (list $ "mounter") | nindent 10 }}
          {{- include "larder.privileged" $.Values.mounter | nindent 10 }}
          args:
            - --wipe
            - "65532"
            {{- range list "mounts" "dram" "node" }}
            - /run/larder/default/{{ . }}
            {{- end }}
            - /var/lib/larder/state
            {{- range $pool.disks }}
            - {{ print .path "/larder" | quote }}
            {{- end }}
          resources: {{ toJson $.Values.mounter.resources }}
          volumeMounts: {{- include "larder.hostMounts" $pool | nindent 12 }}
        {{- with $pool.localDisks }}
        - name: local-disks
          {{- include "larder.image" (list $ "mounter") | nindent 10 }}
          {{- include "larder.privileged" $.Values.mounter | nindent 10 }}
          args: [--wipe-disks, "65532", {{ quote . }}]
          resources: {{ toJson $.Values.mounter.resources }}
          volumeMounts: {{- include "larder.hostMounts" $pool | nindent 12 }}
        {{- end }}
      containers:
        - name: done
          {{- include "larder.image" (list $ "mounter") | nindent 10 }}
          {{- include "larder.unprivileged" dict | nindent 10 }}
          args: [--idle]
          resources: {{ toJson $.Values.mounter.resources }}
      volumes: {{- include "larder.hostVolumes" $pool | nindent 8 }}
{{- end }}
{{- include "larder.hook" (dict "root" . "name" "sweep" "when" "post-delete" "scc" "privileged"
      "args" (list (print "--swept=" $namespace "/" (join "," $sweepers))) "rules" (printf `
- {apiGroups: [apps], resources: [daemonsets], resourceNames: %s, verbs: [get, patch]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
` (toJson $sweepers))) }}
{{- end }}
{{- end }}
