{{- if include "larder.enabled" . }}
{{- /* Creates nothing. Fails early on values, or a cluster, that cannot work. */}}
{{- range $pool := include "larder.pools" . | fromJsonArray }}
{{- $key := $pool.name | empty | ternary "node" (print "node.pools." $pool.name) }}
{{- if not (or $pool.name $pool.disks $pool.localDisks $.Values.node.pools ($.Values.claimPool).enabled (include "larder.mebibytes" $pool.dram | int)) }}
{{- fail (printf "a node needs a cache tier: set %s.disks or %s.dram" $key $key) }}
{{- end }}
{{- $peers := $.Values.peerCache | default dict }}
{{- $base := and (dig "enabled" true $peers) (dig "rdma" false $peers) | ternary 256 128 }}
{{- $least := add $base (include "larder.buffers" $pool) }}
{{- if lt (include "larder.mebibytes" $pool.memory | int64) $least }}
{{- fail (printf "%s.memory is %s but must be at least %dMi (%s.buffers plus %dMi)" $key $pool.memory $least $key $base) }}
{{- end }}
{{- if regexMatch `^[0.]+[MGT]` ($pool.localDiskSize | default "") }}
{{- fail (printf "%s.localDiskSize cannot be 0; to use no local disks, remove %s.localDisks" $key $key) }}
{{- end }}
{{- $paths := $pool.retiredDisks | default list }}
{{- range $pool.disks }}{{ $paths = append $paths .path }}{{ end }}
{{- range $i, $path := $paths }}
{{- range slice $paths (add1 $i) }}
{{- if or (eq . $path) (hasPrefix (print $path "/larder/") (print . "/")) }}
{{- fail (printf "%s is listed twice in %s.disks and %s.retiredDisks, or is inside another cache directory" . $key $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- if $pool.localDisks }}
{{- $parent := include "larder.localDisksParent" $pool }}
{{- if or (not $parent) (regexMatch `/\.\.?(/|$)` $pool.localDisks) }}
{{- fail (printf "%s.localDisks must start with a directory that has no wildcard, like /mnt/nvme*; list other disks in %s.disks" $key $key) }}
{{- end }}
{{- range list $.Values.csi.kubeletDir "/var/lib/larder" "/var/log/pods" "/dev" "/etc" "/proc" "/run" "/sys" "/usr" }}
{{- if or (hasPrefix (print $parent "/") (print . "/")) (hasPrefix (print . "/") $parent) }}
{{- fail (printf "%s.localDisks would mount the host's %s over %s; list those disks in %s.disks" $key $parent . $key) }}
{{- end }}
{{- end }}
{{- if has $parent (concat $paths ($pool.fileRoots | default list) ($pool.writableFileRoots | default list)) }}
{{- fail (printf "%s is the directory of %s.localDisks, so it cannot also be a disk or a file root" $parent $key) }}
{{- end }}
{{- $local := include "larder.localDisksRegex" $pool }}
{{- range (lookup "v1" "PersistentVolume" "" "").items }}
{{- $path := dig "local" "path" (dig "hostPath" "path" "" .spec) .spec }}
{{- if and (ne (.spec.volumeMode | default "") "Block") (regexMatch $local $path) }}
{{- fail (printf "%s.localDisks matches %s, the disk of PersistentVolume %s, whose pods could read the cache; choose another pattern"
      $key $path .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $mounter := lookup "apps/v1" "DaemonSet" $.Release.Namespace (list "larder-mounter" $pool.name | compact | join "-") }}
{{- range $volume := dig "spec" "template" "spec" "volumes" list $mounter }}
{{- if and (hasPrefix "disk-" .name) .hostPath (not (has .hostPath.path $paths)) }}
{{- range (lookup "larder.dev/v1alpha1" "Dataset" "" "").items }}
{{- if hasKey .spec "write" }}
{{- fail (printf "%s may hold written data of Dataset %s/%s; add it to %s.retiredDisks, so that Larder moves that data"
      $volume.hostPath.path .metadata.namespace .metadata.name $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- $class := .Values.master.storageClassName }}
{{- $masters := lookup "apps/v1" "StatefulSet" .Release.Namespace "larder-master" }}
{{- if $masters }}
{{- $running := int $masters.spec.replicas }}
{{- if hasKey ($masters.metadata.annotations | default dict) "larder.dev/restoring" }}
{{- fail "a restore of the masters was interrupted; run kubectl larder restore again first" }}
{{- end }}
{{- if gt $running (int .Values.master.replicas) }}
{{- fail (printf "master.replicas cannot be lowered, because the masters would lose their quorum; keep it at %d" $running) }}
{{- end }}
{{- $installed := (first $masters.spec.volumeClaimTemplates).spec.storageClassName | default "" }}
{{- if ne $installed $class }}
{{- fail (printf "master.storageClassName cannot be changed after installation; keep it at %q, or uninstall first" $installed) }}
{{- end }}
{{- else if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "state-larder-master-1" }}
{{- /* The StatefulSet was deleted, and its claims are used again. */}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "state-larder-master-%d" (add1 (int .Values.master.replicas))) }}
{{- fail "master.replicas cannot be lowered, because the masters would lose their quorum; there are claims of more masters" }}
{{- end }}
{{- else if and (include "larder.connected" .) (include "larder.platform" (list . "preflight" true)) }}
{{- $usable := false }}{{ $names := list }}
{{- range (lookup "storage.k8s.io/v1" "StorageClass" "" "").items }}
{{- $names = append $names .metadata.name }}
{{- $marks := pick (.metadata.annotations | default dict) "storageclass.kubernetes.io/is-default-class" "storageclass.beta.kubernetes.io/is-default-class" }}
{{- if or (eq .metadata.name $class) (and (not $class) (has "true" (values $marks))) }}{{ $usable = true }}{{ end }}
{{- end }}
{{- if not $usable }}{{/* Static volumes need no StorageClass object. */}}
{{- range (lookup "v1" "PersistentVolume" "" "").items }}
{{- if and (eq (.spec.storageClassName | default "") $class) (eq .status.phase "Available") (has "ReadWriteOnce" .spec.accessModes) }}{{ $usable = true }}{{ end }}
{{- end }}
{{- end }}
{{- if not $usable }}
{{- fail (printf "Larder's masters need persistent volumes, but this cluster has no %s; set master.storageClassName (available: %s)"
      (empty $class | ternary "default StorageClass" (printf "StorageClass %q" $class)) (join ", " $names | default "none")) }}
{{- end }}
{{- end }}
{{- end }}
