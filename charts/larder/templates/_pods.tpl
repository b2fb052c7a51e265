{{/* Building blocks of pod templates. VALUES is one component's section of the values. */}}

{{/* (list ROOT COMPONENT VALUES [POOL]): a workload's metadata, and its spec as far as the pod metadata. */}}
{{- define "larder.workload" -}}
{{- $root := index . 0 }}{{ $component := index . 1 }}{{ $values := index . 2 }}
{{- $name := print "larder-" $component }}
{{- $selector := include "larder.selector" $component | fromYaml }}
{{- with slice . 3 | first }}
{{- $name = print $name "-" . }}{{ $_ := set $selector "larder.dev/pool" . }}
{{- end }}
{{- $annotations := dict }}
{{- if has $component (list "mounter" "node" "csi") }}
{{- /* On scale-down they must outlive the pods that read through them. */}}
{{- $_ := set $annotations "cluster-autoscaler.kubernetes.io/enable-ds-eviction" "false" }}
{{- end -}}
metadata:
  {{- include "larder.local" (list $root $component $name) | nindent 2 }}
  {{- with $values.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge $selector ($values.podLabels | default dict) ($root.Values.commonLabels | default dict) | toJson }}
      {{- with mergeOverwrite $annotations ($values.podAnnotations | default dict) }}
      annotations: {{ toJson . }}
      {{- end }}
{{- end }}

{{/* (list ROOT ACCOUNT VALUES): account, node selection and pull secrets. */}}
{{- define "larder.pod" -}}
{{- $root := index . 0 }}{{ $values := index . 2 -}}
serviceAccountName: larder-{{ index . 1 }}
enableServiceLinks: false
{{- if has (index . 1) (list "node" "pool") }}
dnsConfig: {options: [{name: ndots, value: "3"}]} # so that a store's name is not first tried in each search domain
{{- end }}
{{- with $values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") ($values.nodeSelector | default dict) | toJson }}
tolerations: {{ toJson $values.tolerations }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* (list ROOT AFFINITY EXPRESSIONS): AFFINITY, narrowed to nodes that match EXPRESSIONS and can run the images. */}}
{{- define "larder.affinity" -}}
{{- $affinity := index . 1 | default dict | deepCopy }}
{{- $architectures := (index . 0).Values.image.architectures | default (list "amd64" "arm64") }}
{{- $required := append (index . 2) (dict "key" "kubernetes.io/arch" "operator" "In" "values" $architectures) }}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $terms := dig "nodeAffinity" $key "nodeSelectorTerms" (list dict) $affinity }}
{{- range $terms }}{{ $_ := set . "matchExpressions" (concat (.matchExpressions | default list) $required) }}{{ end -}}
affinity: {{ mergeOverwrite $affinity (dict "nodeAffinity" (dict $key (dict "nodeSelectorTerms" $terms))) | toJson }}
{{- end }}

{{/* (list ROOT POOL NAMES): affinity of a pod that needs the host. It waits until no pod of NAMES is on its node. */}}
{{- define "larder.hostAffinity" -}}
{{- $root := index . 0 }}{{ $affinity := $root.Values.node.affinity | default dict | deepCopy }}
{{- with index . 2 }}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $pods := dict "matchExpressions" (list (dict "key" "app.kubernetes.io/name" "operator" "In" "values" .)) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "namespaceSelector" dict "labelSelector" $pods }}
{{- $_ := mergeOverwrite $affinity (dict "podAntiAffinity" (dict $key (append (dig "podAntiAffinity" $key list $affinity) $term))) }}
{{- end }}
{{- include "larder.affinity" (list $root $affinity (concat ((index . 1).expressions | default list) (list
      (dict "key" "eks.amazonaws.com/compute-type" "operator" "NotIn" "values" (list "fargate"))
      (dict "key" "type" "operator" "NotIn" "values" (list "virtual-kubelet"))))) }}
{{- end }}

{{/* (list ROOT COMPONENT VALUES): keeps replicas apart. A Deployment's pods count only those of their own revision: in a rollout the
     old ones make every node look equally full. The anti-affinity decides where nodes have no zone label, because the scheduler then
     ignores both constraints. */}}
{{- define "larder.spread" -}}
{{- $values := index . 2 }}{{ $pods := dict "matchLabels" (include "larder.selector" (index . 1) | fromYaml) -}}
{{- $revision := eq (index . 1) "operator" | ternary ", matchLabelKeys: [pod-template-hash]" "" -}}
topologySpreadConstraints:
  {{- range $values.topologySpreadConstraints }}
  - {{ .labelSelector | default $pods | set (deepCopy .) "labelSelector" | toJson }}
  {{- else }}
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - {topologyKey: {{ . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{ toJson $pods }}{{ $revision }}}
  {{- end }}
  {{- end }}
{{- $affinity := $values.affinity | default dict | deepCopy }}
{{- if not (hasKey $affinity "podAntiAffinity") }}
{{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods) }}
{{- if and $revision (semverCompare ">=1.31.0-0" (index . 0).Capabilities.KubeVersion.Version) }}
{{- $_ := set $term.podAffinityTerm "matchLabelKeys" (list "pod-template-hash") }}
{{- end }}
{{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $term)) }}
{{- end }}
{{ include "larder.affinity" (list (index . 0) $affinity list) }}
{{- end }}

{{/* (list DEFAULTS OVERRIDES) */}}
{{- define "larder.securityContext" -}}
securityContext: {{ mergeOverwrite (deepCopy (index . 0)) (index . 1 | default dict) | toJson }}
{{- end }}

{{/* VALUES */}}
{{- define "larder.unprivileged" -}}
{{ include "larder.securityContext" (list (fromYaml `
runAsUser: 65532
runAsGroup: 65532
runAsNonRoot: true
readOnlyRootFilesystem: true
allowPrivilegeEscalation: false
capabilities: {drop: [ALL]}
seccompProfile: {type: RuntimeDefault}
`) .securityContext) }}
{{- end }}

{{/* VALUES */}}
{{- define "larder.privileged" -}}
{{ include "larder.securityContext" (list (dict "privileged" true "readOnlyRootFilesystem" true) .securityContext) }}
{{- end }}

{{/* (list ITEMS INDENT): a list from the values, as further items of a YAML list. */}}
{{- define "larder.items" -}}
{{- range index . 0 }}{{ print "- " (toJson .) | nindent (index $ 1) }}{{ end }}
{{- end }}

{{/* ROOT: a JSON list with the `node` values of each pool, plus `name` and the node selector `expressions`, and
with sizes in place of "auto".
The last entry has no name and covers all remaining nodes. */}}
{{- define "larder.pools" -}}
{{- $node := omit .Values.node "pools" }}{{ $pools := list }}{{ $taken := dict }}
{{- $common := $node.poolLabel | default "node.kubernetes.io/instance-type" }}
{{- range $overrides := .Values.node.pools }}
{{- $label := $overrides.label | default $common }}
{{- range $overrides.values }}
{{- $known := get $taken $label | default list }}
{{- if has . $known }}{{ fail (printf "node.pools lists the label value %q twice; a node can be in only one pool" .) }}{{ end }}
{{- $_ := set $taken $label (append $known .) }}
{{- end }}
{{- end }}
{{- /* Of a node's labels, the first in this order selects its pool. */}}
{{- $excluded := list }}
{{- range $label := append (without (keys $taken | sortAlpha) $common) $common }}
{{- range $name, $overrides := $.Values.node.pools }}
{{- if eq $label ($overrides.label | default $common) }}
{{- $pool := set (deepCopy $node) "name" $name }}
{{- range $key, $value := $overrides }}{{ $_ := set $pool $key $value }}{{ end }}
{{- $pools = append $pools (set $pool "expressions" (append $excluded (dict "key" $label "operator" "In" "values" $pool.values))) }}
{{- end }}
{{- end }}
{{- with get $taken $label }}{{ $excluded = append $excluded (dict "key" $label "operator" "NotIn" "values" .) }}{{ end }}
{{- end }}
{{- with $excluded }}{{ $_ := set $node "expressions" . }}{{ end }}
{{- $pools = append $pools $node | deepCopy }}{{ $keepsSizes := include "larder.keepsSizes" . | empty | not }}
{{- range $pools }}
{{- if eq .memory "auto" }}{{ $_ := set . "memory" (ternary "4Gi" "32Gi" $keepsSizes) }}{{ end }}
{{- range .disks }}
{{- if eq .size "auto" }}{{ $_ := set (set . "isFallback" true) "size" (ternary "20Gi" "50%" $keepsSizes) }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $pools }}
{{- end }}

{{/* ROOT: whether drain guards can be used. The policy that limits the operator's pods needs Kubernetes 1.30. */}}
{{- define "larder.guardsPossible" -}}
{{ if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- end }}

{{/* Labels and annotations that keep well-known injectors away. Their sidecars need privileges, or keep a Job from completing. */}}
{{- define "larder.noSidecars" -}}
sidecar.istio.io/inject: "false"
linkerd.io/inject: disabled
admission.datadoghq.com/enabled: "false"
{{- end }}

{{/* ROOT: the pod that makes kubectl drain wait. The operator adds name, node, owner and finalizer. */}}
{{- define "larder.drainGuard" -}}
{{- /* With that cost, Karpenter 1.14 counts its node as empty. */}}
{{- $hints := dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true" "controller.kubernetes.io/pod-deletion-cost" "-2147483647" -}}
metadata:
  labels: {{ merge (dict "app.kubernetes.io/name" "larder-drain-guard") (.Values.commonLabels | default dict) (include "larder.noSidecars" . | fromYaml) | toJson }}
  annotations: {{ merge (include "larder.noSidecars" . | fromYaml) $hints | toJson }}
spec:
  {{- include "larder.pod" (list . "drain-guard" (dict "tolerations" (list (dict "operator" "Exists" "effect" "NoExecute")))) | nindent 2 }}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: {{ .Values.node.drainSeconds | default 86400 | int }}
  containers:
    - name: guard
      {{- include "larder.image" (list . "mounter") | nindent 6 }}
      {{- include "larder.unprivileged" dict | nindent 6 }}
      args: [--hold]
      # No requests, so that it also fits on a full node.
      resources: {requests: {cpu: "0", memory: "0"}, limits: {memory: 32Mi}}
{{- end }}

{{/* ROOT: the pod that mounts the claim of a pvc source, in the claim's namespace. The operator adds the volume. */}}
{{- define "larder.sourcePod" -}}
{{- $image := include "larder.image" (list . "mounter") | fromYaml }}
{{- $context := (include "larder.unprivileged" dict | fromYaml).securityContext }}
{{- /* OpenShift assigns each namespace its own user ids. */}}
{{- if include "larder.openshift" . }}{{ $context = omit $context "runAsUser" "runAsGroup" }}{{ end -}}
metadata:
  labels: {{ merge (dict "app.kubernetes.io/name" "larder-source") (.Values.commonLabels | default dict) | toJson }}
  annotations: {cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false", sidecar.istio.io/inject: "false", linkerd.io/inject: disabled}
spec:
  nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") (.Values.node.nodeSelector | default dict) | toJson }}
  tolerations: {{ toJson .Values.node.tolerations }}
  {{- include "larder.hostAffinity" (list . dict list) | nindent 2 }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 1
  containers:
    - name: larder-source
      image: {{ $image.image }}
      imagePullPolicy: IfNotPresent # every cache node has it, and the namespace has no pull Secret for it
      securityContext: {{ toJson $context }}
      args: [--idle]
      resources: {requests: {cpu: "0", memory: "0"}, limits: {cpu: 100m, memory: 32Mi}}
      volumeMounts: [{name: source, mountPath: /source, subPath: ".", readOnly: true}]
{{- end }}
