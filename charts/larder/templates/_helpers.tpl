{{/* Names are fixed, and not made of the release: a cluster has one CSI driver of that name, and so one Larder. */}}

{{- define "larder.selector" -}}
app.kubernetes.io/name: larder-{{ . }}
app.kubernetes.io/part-of: larder
{{- end }}

{{/* (list ROOT COMPONENT [NAME]): name and labels of an object; with "larder.local" also its namespace. */}}
{{- define "larder.meta" -}}
{{- $root := index . 0 -}}
name: {{ if gt (len .) 2 }}{{ index . 2 }}{{ else }}larder-{{ index . 1 }}{{ end }}
labels:
  {{- include "larder.selector" (index . 1) | nindent 2 }}
  app.kubernetes.io/instance: {{ $root.Release.Name }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}

{{- define "larder.local" -}}
namespace: {{ (index . 0).Release.Namespace }}
{{ include "larder.meta" . }}
{{- end }}

{{/* (list ROOT NAME) */}}
{{- define "larder.image" -}}
{{- $root := index . 0 }}{{ $name := index . 1 }}{{ $image := $root.Values.image }}{{ $digest := get $image.digests $name -}}
image: {{ $image.registry }}/larder-{{ $name }}{{ if $digest }}@{{ $digest }}{{ else }}:{{ $image.tag | default $root.Chart.AppVersion }}{{ end }}
imagePullPolicy: {{ $image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* (list ROOT ACCOUNT VALUES): what all pods have. */}}
{{- define "larder.pod" -}}
{{- $root := index . 0 }}{{ $values := index . 2 -}}
serviceAccountName: larder-{{ index . 1 }}
enableServiceLinks: false
priorityClassName: {{ $values.priorityClassName | quote }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") $values.nodeSelector | toJson }}
tolerations: {{ toJson $values.tolerations }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* (list ROOT COMPONENT): those that are away together would be missed. */}}
{{- define "larder.spread" -}}
topologySpreadConstraints:
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "larder.selector" (index $ 1) | nindent 8 }}
  {{- end }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "larder.selector" (index . 1) | nindent 14 }}
{{- end }}

{{- define "larder.unprivileged" -}}
securityContext:
  runAsUser: 65532
  runAsGroup: 65532
  runAsNonRoot: true
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* Often at first, so that a pod is not waited for longer than it takes; then seldom. */}}
{{- define "larder.probes" -}}
ports:
  - {name: metrics, containerPort: 7079}
startupProbe: {httpGet: {path: {{ . }}, port: metrics}, periodSeconds: 1, failureThreshold: 600}
readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 2, timeoutSeconds: 5}
livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
{{- end }}

{{- define "larder.logArgs" -}}
- --log-format={{ .Values.log.format }}
- --log-level={{ .Values.log.level }}
{{- end }}

{{/* (list ROOT PORT): all masters, by commas. Each has a Service of its own, whose address outlives its pods. */}}
{{- define "larder.masters" -}}
{{- $root := index . 0 }}{{ $port := index . 1 -}}
{{- range $i := until (int $root.Values.master.replicas) }}{{ if $i }},{{ end }}larder-master-{{ add1 $i }}.{{ $root.Release.Namespace }}.svc:{{ $port }}{{ end -}}
{{- end }}

{{/* How nodes and operators get their certificates: words, mounts, volumes. */}}
{{- define "larder.identityArgs" -}}
- --masters={{ include "larder.masters" (list . 7070) }}
- --certify={{ include "larder.masters" (list . 7068) }}
- --identity=/etc/larder/identity
- --token=/etc/larder/proof/token
- --trust=/etc/larder/proof/ca.crt
{{- end }}

{{- define "larder.identityMounts" -}}
- {name: identity, mountPath: /etc/larder/identity}
- {name: proof, mountPath: /etc/larder/proof, readOnly: true}
{{- end }}

{{- define "larder.identityVolumes" -}}
- {name: identity, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
- name: proof
  projected:
    sources:
      - serviceAccountToken: {audience: larder, expirationSeconds: 3600, path: token}
      - configMap: {name: larder-ca}
{{- end }}

{{/* The folders of a node that Larder writes to, as the mounter has them: mounts, volumes. */}}
{{- define "larder.hostMounts" -}}
- {name: run, mountPath: /run/larder/default, mountPropagation: Bidirectional}
- {name: state, mountPath: /var/lib/larder/state}
{{- range $i, $disk := .Values.node.disks }}
- {name: disk-{{ $i }}, mountPath: {{ $disk.path }}}
{{- end }}
{{- end }}

{{- define "larder.hostVolumes" -}}
- {name: run, hostPath: {path: /run/larder/kubernetes, type: DirectoryOrCreate}}
- {name: state, hostPath: {path: /var/lib/larder/kubernetes, type: DirectoryOrCreate}}
{{- range $i, $disk := .Values.node.disks }}
- {name: disk-{{ $i }}, hostPath: {path: {{ $disk.path }}, type: DirectoryOrCreate}}
{{- end }}
{{- end }}

{{/* A size of the form that the schema allows, as a number of mebibytes. */}}
{{- define "larder.mebibytes" -}}
{{ mul (regexFind "^[0-9]+" .) (get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (regexFind ".i$" .)) }}
{{- end }}

{{/* (list ROOT ACCOUNT KIND RULES [ANNOTATIONS]): a Role or ClusterRole of that account, and its binding. */}}
{{- define "larder.rights" -}}
{{- $root := index . 0 }}{{ $account := index . 1 }}{{ $kind := index . 2 -}}
{{- $meta := include (eq $kind "Role" | ternary "larder.local" "larder.meta") (list $root $account) -}}
{{- if gt (len .) 4 }}{{ $meta = printf "%s\nannotations: %s" $meta (index . 4) }}{{ end -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{- $meta | nindent 2 }}
rules: {{- index . 3 | trim | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{- $meta | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: larder-{{ $account }}}
subjects:
  - {kind: ServiceAccount, name: larder-{{ $account }}, namespace: {{ $root.Release.Namespace }}}
{{- end }}

{{/* (list ROOT COMPONENT) */}}
{{- define "larder.budget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "larder.local" . | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "larder.selector" (index . 1) | nindent 6 }}
{{- end }}
