{{- $browser := .Values.browser | default dict }}
{{- if and (include "larder.enabled" .) (dig "enabled" true $browser) }}
{{- $operator := .Values.operator }}
{{- $annotations := merge (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true") ($operator.podAnnotations | default dict) }}
{{- /* Without the DaemonSets, it is a second container of the pool's pods. */}}
{{- $account := include "larder.restricted" . | empty | ternary "browser" "pool" }}
{{- if eq $account "browser" }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "larder.local" (list . "browser") | nindent 2 }}
{{- end }}
---
{{ include "larder.rights" (list . "browser" "ClusterRole" `
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [larder.dev], resources: [datasetgrants], verbs: [list]}
- {apiGroups: [""], resources: [persistentvolumes], verbs: [get]}
`) | replace "ServiceAccount, name: larder-browser" (print "ServiceAccount, name: larder-" $account) }}
{{- /* Users find Larder's namespace in the CSIDriver, and reach the Service through the API server. */}}
{{- range $kind, $rule := dict
      "ClusterRole" "{apiGroups: [storage.k8s.io], resources: [csidrivers], resourceNames: [csi.larder.dev], verbs: [get]}"
      "Role" `{apiGroups: [""], resources: [services/proxy], resourceNames: ["https:larder-browser:443"], verbs: [create]}` }}
{{- $meta := include (eq $kind "Role" | ternary "larder.local" "larder.meta") (list $ "browser" "larder-browser-users") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{- $meta | nindent 2 }}
rules:
  - {{ $rule }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{- $meta | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: larder-browser-users}
subjects:
  {{- range $browser.groups | default (list "system:authenticated") }}
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: {{ quote . }}}
  {{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "larder.local" (list . "browser") | nindent 2 }}
spec:
  selector: {{- include "larder.selector" $account | nindent 4 }}
  ports: [{port: 443, targetPort: https}]
{{- if eq $account "browser" }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "larder.workload" (list $ "browser" (dict "podLabels" $operator.podLabels "podAnnotations" $annotations)) }}
    spec:
      {{- include "larder.besideNode" (list . "browser" $operator.podSecurityContext) | trim | nindent 6 }}
      terminationGracePeriodSeconds: 5
      containers:
        {{- include "larder.browserContainer" . | trim | nindent 8 }}
      volumes:
        - {name: run, hostPath: {path: /run/larder/kubernetes/node, type: DirectoryOrCreate}}
  replicas: 1
{{- end }}
{{- end }}
