{{/*
Names do not include the release name: a cluster has one CSI driver of this name, and so one Larder.
`helm upgrade --reuse-values` ignores a new chart's defaults, so templates must cope with newer keys being absent.
*/}}

{{/* The following conditions render "true" or nothing. */}}
{{- define "larder.enabled" -}}
{{ if ne (toString .Values.enabled) "false" }}true{{ end }}
{{- end }}

{{/* Whether Helm can see a cluster. `helm template` and Argo CD cannot. */}}
{{- define "larder.connected" -}}
{{ if lookup "v1" "Namespace" "" "kube-system" }}true{{ end }}
{{- end }}

{{/* (list ROOT KEY AUTO): the switch platform.KEY, or AUTO if it is "auto" or absent. */}}
{{- define "larder.platform" -}}
{{- $value := get ((index . 0).Values.platform | default dict) (index . 1) -}}
{{ if kindIs "bool" $value | ternary $value (index . 2) }}true{{ end }}
{{- end }}

{{- define "larder.helmHooks" -}}
{{ include "larder.platform" (list . "helmHooks" (include "larder.connected" .)) }}
{{- end }}

{{- define "larder.openshift" -}}
{{ include "larder.platform" (list . "openshift" (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
{{- end }}

{{- define "larder.sccRule" -}}
- {apiGroups: [security.openshift.io], resources: [securitycontextconstraints], resourceNames: [{{ . }}], verbs: [use]}
{{- end }}

{{/* The cluster's API version of MutatingAdmissionPolicy, or nothing. */}}
{{- define "larder.mutatingPolicies" -}}
{{- $version := "" }}
{{- range list "v1beta1" "v1" }}
{{- if $.Capabilities.APIVersions.Has (printf "admissionregistration.k8s.io/%s/MutatingAdmissionPolicy" .) }}{{ $version = . }}{{ end }}
{{- end }}
{{- $version }}
{{- end }}

{{- define "larder.selector" -}}
app.kubernetes.io/name: larder-{{ . }}
app.kubernetes.io/part-of: larder
{{- end }}

{{/* (list ROOT COMPONENT [NAME]): name and labels of an object; with "larder.local" also its namespace. */}}
{{- define "larder.meta" -}}
{{- $root := index . 0 -}}
name: {{ if gt (len .) 2 }}{{ index . 2 }}{{ else }}larder-{{ index . 1 }}{{ end }}
labels:
  {{- $release := dict "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/version" $root.Chart.AppVersion
        "app.kubernetes.io/managed-by" $root.Release.Service }}
  {{- merge (include "larder.selector" (index . 1) | fromYaml) $release ($root.Values.commonLabels | default dict) | toYaml | nindent 2 }}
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

{{/* STARTUP-PATH: probes, and last the list of ports, which the caller may continue. */}}
{{- define "larder.probes" -}}
startupProbe: {httpGet: {path: {{ . }}, port: metrics}, periodSeconds: 1, failureThreshold: 600}
readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 2, timeoutSeconds: 5}
livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
ports:
  - {name: metrics, containerPort: 7079}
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

{{/* POOL: the host directories that Larder writes to, as the mounter's mounts and volumes. */}}
{{- define "larder.hostMounts" -}}
- {name: run, mountPath: /run/larder/default, mountPropagation: Bidirectional}
- {name: state, mountPath: /var/lib/larder/state}
{{- range $i, $disk := .disks }}
- {name: disk-{{ $i }}, mountPath: {{ quote $disk.path }}}
{{- end }}
{{- with include "larder.localDisksParent" . }}
- {name: local-disks, mountPath: {{ quote . }}, mountPropagation: HostToContainer}
{{- end }}
{{- end }}

{{- define "larder.hostVolumes" -}}
- {name: run, hostPath: {path: /run/larder/kubernetes, type: DirectoryOrCreate}}
- {name: state, hostPath: {path: /var/lib/larder/kubernetes, type: DirectoryOrCreate}}
{{- range $i, $disk := .disks }}
- {name: disk-{{ $i }}, hostPath: {path: {{ quote $disk.path }}, type: {{ dig "create" true $disk | ternary "DirectoryOrCreate" "Directory" }}}}
{{- end }}
{{- with include "larder.localDisksParent" . }}
- {name: local-disks, hostPath: {path: {{ quote . }}, type: DirectoryOrCreate}}
{{- end }}
{{- end }}

{{/* A size of the form that the schema allows, as a number of mebibytes. */}}
{{- define "larder.mebibytes" -}}
{{- $units := dict "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "M" 1000000 "G" 1000000000 "T" 1000000000000 -}}
{{ div (mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[MGT]i?$" .)) | int64) 1048576 }}
{{- end }}

{{/* ROOT: whether the release was installed before 0.7.0, and so keeps the default sizes that it had. */}}
{{- define "larder.keepsSizes" -}}
{{- with lookup "apps/v1" "Deployment" .Release.Namespace "larder-operator" }}
{{- if not (hasKey (.metadata.annotations | default dict) "larder.dev/sizes-follow-nodes") }}true{{ end }}
{{- end }}
{{- end }}

{{/* ROOT: the masters' resources as JSON. The default request stays within the limit. */}}
{{- define "larder.masterResources" -}}
{{- $given := .Values.master.resources | default dict }}{{ $limit := dig "limits" "memory" "1Ti" $given | toString }}
{{- $hasRoom := and (regexMatch "^[0-9.]+[MGT]i?$" $limit) (ge (include "larder.mebibytes" $limit | int) 768) }}
{{- $request := and $hasRoom (not (include "larder.keepsSizes" .)) | ternary "768Mi" "128Mi" }}
{{- mergeOverwrite (dict "requests" (dict "memory" $request)) $given | toJson }}
{{- end }}

{{/* POOL: the host directory that has all of its local disks, or nothing. */}}
{{- define "larder.localDisksParent" -}}
{{ regexReplaceAll `/[^/]*\*.*$` (.localDisks | default "") "" }}
{{- end }}

{{/* POOL: a regular expression for the mount points of its local disks. */}}
{{- define "larder.localDisksRegex" -}}
^{{ .localDisks | default "" | replace "." "[.]" | replace "*" "[^/]*" }}/?$
{{- end }}

{{/* The size of a disk, for --disk. */}}
{{- define "larder.diskSize" -}}
{{ if hasSuffix "%" . }}{{ . }}{{ else }}{{ include "larder.mebibytes" . }}Mi{{ end }}
{{- end }}

{{/* POOL: the mebibytes of buffers that its nodes request. */}}
{{- define "larder.buffers" -}}
{{ include "larder.mebibytes" (eq .buffers "auto" | ternary "64Mi" .buffers) }}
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

{{/* The size in the claim template of the installed masters, which is immutable; or nothing. */}}
{{- define "larder.installedStorage" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "larder-master" }}
{{- (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end }}
{{- end }}

{{/* Whether the CSIDriver declares inline volumes. The field is immutable, so Helm declares them in every new one and the driver
refuses them if they are off. Without a view of the cluster, an existing CSIDriver must be assumed to follow the values. */}}
{{- define "larder.declaresInline" -}}
{{- $driver := lookup "storage.k8s.io/v1" "CSIDriver" "" "csi.larder.dev" }}
{{- if $driver }}{{ if has "Ephemeral" $driver.spec.volumeLifecycleModes }}true{{ end }}
{{- else if or .Values.csi.inlineVolumes (include "larder.connected" .) }}true{{ end }}
{{- end }}

{{/* VALUES of a class: its parameters, as a JSON object of strings. */}}
{{- define "larder.classParameters" -}}
{{- $parameters := dict }}
{{- range $key, $value := omit . "reclaimPolicy" "shared" }}
{{- $_ := set $parameters $key (kindIs "map" $value | ternary (toJson $value) (toString $value)) }}
{{- end }}
{{- toJson $parameters }}
{{- end }}

{{/* (list ROOT NAMES): those namespaces as a JSON list. An upgrade leaves out the ones that have been deleted. */}}
{{- define "larder.liveNamespaces" -}}
{{- $root := index . 0 }}{{ $checks := and $root.Release.IsUpgrade (include "larder.connected" $root) }}{{ $live := list }}
{{- range index . 1 }}
{{- if or (not $checks) (eq (lookup "v1" "Namespace" "" . | dig "status" "phase" "") "Active") }}{{ $live = append $live . }}{{ end }}
{{- end }}
{{- toJson $live }}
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

{{- define "larder.restricted" -}}
{{ if (.Values.podSecurity).restricted }}true{{ end }}
{{- end }}

{{/* ROOT: whether the DaemonSets and the CSI driver are installed. */}}
{{- define "larder.mounts" -}}
{{ if not (include "larder.restricted" .) }}{{ include "larder.enabled" . }}{{ end }}
{{- end }}

{{- define "larder.hasPool" -}}
{{ if (.Values.claimPool).enabled }}{{ include "larder.enabled" . }}{{ end }}
{{- end }}

{{/* ROOT: the image of each CSI sidecar, or nothing if it does not run. */}}
{{- define "larder.snapshotter" -}}
{{ .Values.csi.snapshotterImage | default (empty .Values.csi.snapshots | ternary "" "registry.k8s.io/sig-storage/csi-snapshotter:v8.7.1") }}
{{- end }}

{{- define "larder.provisioner" -}}
{{- $needed := or .Values.csi.storageClasses (include "larder.snapshotter" .) -}}
{{ .Values.csi.provisionerImage | default (empty $needed | ternary "" "registry.k8s.io/sig-storage/csi-provisioner:v6.4.1") }}
{{- end }}
