{{- if include "larder.enabled" . }}
{{- /* Creates nothing. Fails before an upgrade meets an immutable field halfway. */}}
{{- if and .Values.csi.inlineVolumes (not (include "larder.declaresInline" .)) }}
{{- fail "csi.inlineVolumes needs a new CSIDriver; run kubectl delete csidriver csi.larder.dev and upgrade again at once (running pods keep their mounts)" }}
{{- end }}
{{- range $name, $values := .Values.csi.storageClasses }}
{{- $p := include "larder.classParameters" $values | fromJson }}
{{- with lookup "storage.k8s.io/v1" "StorageClass" "" $name }}
{{- if or (ne (toJson .parameters) (toJson $p)) (ne .reclaimPolicy ($values.reclaimPolicy | default "Delete")) }}
{{- fail (printf "StorageClass %s cannot be changed; use a new name, or run kubectl delete storageclass %s first (its volumes stay as they are)" $name $name) }}
{{- end }}
{{- else }}
{{- /* The rules of the policy larder-storage-classes, which Helm creates only after the classes. */}}
{{- $all := values $p | join " " }}{{ $spec := get $p "datasetSpec" }}{{ $readOnly := eq (get $p "readOnly") "true" }}
{{- $spansNamespaces := or (contains "/" (print (get $p "dataset") (get $p "datasets"))) (and (contains `"write"` $spec) (contains `"sources"` $spec)) }}
{{- $isUnique := or (contains "${pv.name}" $all) (regexMatch "(^|[^-a-z0-9}])[-a-z0-9]*[$][{]pvc[.]namespace[}][-a-z0-9]*($|[^-a-z0-9$])" $all) }}
{{- if and $spansNamespaces (contains "${pvc.name}" $all) (not (or $isUnique $readOnly $p.overlay $values.shared)) }}
{{- fail (printf "csi.storageClasses.%s: claims in different namespaces would share their files; use ${pv.name} or ${pvc.namespace}/${pvc.name}, or set shared: true" $name) }}
{{- end }}
{{- if and (eq (get $p "onDelete") "delete") (not (and $p.dataset (contains "${pv.name}" (get $p "subPath")))) }}
{{- fail (printf "csi.storageClasses.%s: onDelete: delete needs dataset and a subPath with ${pv.name}" $name) }}
{{- end }}
{{- if and (eq (get $p "enforceSize") "true") (not (or $p.overlay $p.subPath (contains `"write"` $spec))) }}
{{- fail (printf "csi.storageClasses.%s: enforceSize needs a writable datasetSpec, or a subPath" $name) }}
{{- end }}
{{- if or (and $p.overlay (or $readOnly (eq (get $p "enforceSize") "true"))) (and $p.overlayMedium (not $p.overlay)) }}
{{- fail (printf "csi.storageClasses.%s: an overlay needs a size, and cannot be combined with readOnly or enforceSize" $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
