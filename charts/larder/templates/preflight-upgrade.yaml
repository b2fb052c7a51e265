{{- if and (include "larder.enabled" .) .Release.IsUpgrade }}
{{- /* Creates nothing. Refuses an upgrade while programs run that this release cannot work beside (docs/releases.md). */}}
{{- $namespace := .Release.Namespace }}
{{- $masters := lookup "apps/v1" "StatefulSet" $namespace "larder-master" }}
{{- $workloads := list $masters (lookup "apps/v1" "Deployment" $namespace "larder-operator") }}
{{- range concat $workloads ((lookup "apps/v1" "DaemonSet" $namespace "").items | default list) | compact }}
{{- $labels := .metadata.labels | default dict }}{{ $version := get $labels "app.kubernetes.io/version" }}
{{- if and (eq (get $labels "app.kubernetes.io/part-of") "larder") (regexMatch `^0\.[1-5]\.` $version) }}
{{- fail (printf "%s runs Larder %s, which cannot be upgraded while it runs; stop Larder first, as docs/releases.md says, or upgrade to 0.6.0 first"
      .metadata.name $version) }}
{{- end }}
{{- end }}

{{- /* 0.6.0 holds the format of the release before it. */}}
{{- if and $masters (eq (dig "metadata" "labels" "app.kubernetes.io/version" "" $masters) "0.6.0") (ne .Chart.AppVersion "0.6.0") }}
{{- if has "--hold-format" (first $masters.spec.template.spec.containers).args }}
{{- range (lookup "larder.dev/v1alpha1" "Dataset" "" "").items }}
{{- if hasKey .spec "write" }}
{{- fail (printf "the masters of 0.6.0 hold an older metadata format for Dataset %s/%s; first upgrade with the 0.6.0 chart and master.holdFormat=false"
      .metadata.namespace .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
