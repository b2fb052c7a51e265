{{- /* (list LABELS EXPRESSIONS): "true" unless the labels meet all of these node selector requirements. */}}
{{- define "larder.mismatch" }}
{{- $labels := index . 0 }}
{{- range index . 1 }}
{{- $exists := hasKey $labels .key }}{{ $value := get $labels .key }}{{ $values := .values | default (list "") }}
{{- $in := and $exists (has $value $values) }}{{ $excess := sub (atoi $value) (first $values | toString | atoi) }}
{{- if not (get (dict "In" $in "NotIn" (not $in) "Exists" $exists "DoesNotExist" (not $exists)
      "Gt" (and $exists (gt $excess 0)) "Lt" (and $exists (lt $excess 0))) .operator) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* (list ROOT POOL NODE): the value that keeps the pool's pods off the Node, or nothing. */}}
{{- define "larder.excludedBy" }}
{{- $pool := index . 1 }}{{ $node := index . 2 }}{{ $labels := $node.metadata.labels }}
{{- $cause := "node.affinity or image.architectures" }}
{{- $affinity := (include "larder.hostAffinity" (list (index . 0) $pool list) | fromYaml).affinity.nodeAffinity }}
{{- range $affinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms }}
{{- if not (or (include "larder.mismatch" (list $labels .matchExpressions))
      (include "larder.mismatch" (list (dict "metadata.name" $node.metadata.name) .matchFields))) }}{{ $cause = "" }}{{ end }}
{{- end }}
{{- range $key, $value := $pool.nodeSelector }}
{{- if not (and (hasKey $labels $key) (eq (get $labels $key) (toString $value))) }}{{ $cause = "node.nodeSelector" }}{{ end }}
{{- end }}
{{- range $taint := $node.spec.taints }}
{{- $tolerated := or (eq .effect "PreferNoSchedule") (hasPrefix "node.kubernetes.io/" .key) }}
{{- range $pool.tolerations }}
{{- if and (has (get . "key") (list "" $taint.key)) (has (get . "effect") (list "" $taint.effect))
      (or (eq (get . "operator") "Exists") (eq (get . "value") (get $taint "value"))) }}{{ $tolerated = true }}{{ end }}
{{- end }}
{{- if not $tolerated }}{{ $cause = "node.tolerations" }}{{ end }}
{{- end }}
{{- $cause }}
{{- end }}

{{- /* Creates nothing. Fails on values that would take a running node, or its disks, away from the written data that it holds. */}}
{{- if and (include "larder.enabled" .) (lookup "apps/v1" "DaemonSet" .Release.Namespace "larder-csi") }}
{{- $pools := include "larder.pools" . | fromJsonArray }}{{ $nodes := dict }}{{ $isWritable := false }}
{{- range $pool := $pools }}
{{- $mounter := lookup "apps/v1" "DaemonSet" $.Release.Namespace (list "larder-mounter" .name | compact | join "-") }}{{ $paths := list }}
{{- range dig "spec" "template" "spec" "volumes" list $mounter }}
{{- if ne .name "local-disks" }}{{ $paths = append $paths (dig "hostPath" "path" "" .) }}{{ end }}
{{- end }}
{{- $_ := set $pool "installedPaths" $paths }}
{{- end }}
{{- range (lookup "v1" "Node" "" "").items }}{{ $_ := set $nodes .metadata.name . }}{{ end }}
{{- range (lookup "larder.dev/v1alpha1" "Dataset" "" "").items }}{{ $isWritable = or $isWritable (hasKey .spec "write") }}{{ end }}
{{- range (lookup "larder.dev/v1alpha1" "CacheNode" "" "").items }}
{{- $name := .metadata.name }}{{ $node := get $nodes $name }}{{ $status := .status | default dict }}{{ $is := dict }}
{{- range $status.conditions }}{{ $_ := set $is .type (eq .status "True") }}{{ end }}
{{- /* The status lags, and a node that is not drained can take data at any moment. */}}
{{- if and $node $is.Ready (not $is.Drained) (or $isWritable $status.stagedBytes $status.orphanedBytes) }}
{{- range $pool := $pools }}
{{- if not (include "larder.mismatch" (list $node.metadata.labels $pool.expressions)) }}
{{- with include "larder.excludedBy" (list $ $pool $node) }}
{{- fail (printf "%s would remove Larder from node %s, which may hold written data; drain it first, and wait for the Drained condition of its CacheNode" . $name) }}
{{- end }}
{{- $paths := $pool.retiredDisks | default list }}
{{- range $pool.disks }}{{ $paths = append $paths .path }}{{ end }}
{{- /* preflight.yaml checks the disks that the pool has had; this is for a node that changes pool. */}}
{{- $paths = concat $paths $pool.installedPaths }}
{{- $local := include "larder.localDisksRegex" $pool }}
{{- range $status.tiers }}
{{- if and (eq .kind "NVMe") (ne .state "Failed") (not (has .name $paths)) (not (regexMatch $local .name)) }}
{{- fail (printf "%s on node %s may hold written data; add it to %s.retiredDisks, so that Larder moves that data"
      .name $name ($pool.name | empty | ternary "node" (print "node.pools." $pool.name))) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
