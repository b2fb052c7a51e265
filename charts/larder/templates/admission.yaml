{{- /* (list ROOT NAME RULE CONDITION VALIDATIONS): a policy that refuses what Larder could not honor, and its binding. */}}
{{- define "larder.requestPolicy" }}
{{- $meta := include "larder.meta" (list (index . 0) "operator" (index . 1)) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{- $meta | nindent 2 }}
spec:
  # The driver and the mounter check the same, so an error here need not block anybody.
  failurePolicy: Ignore
  matchConstraints:
    resourceRules: [{{ index . 2 }}]
  matchConditions: [{name: applies, expression: {{ index . 3 | quote }}}]
  validations: {{- index . 4 | trim | nindent 4 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{- $meta | nindent 2 }}
spec: {policyName: {{ index . 1 }}, validationActions: [Deny]}
{{- end }}

{{- if and (include "larder.enabled" .) (include "larder.guardsPossible" .) }}
{{- $overlay := `
- message: overlay must be a size of at least 1Mi, like 8Gi, and cannot be combined with readOnly or enforceSize
  expression: >-
    %[1]s.all(a, !has(a.overlay) || isQuantity(a.overlay) && !quantity(a.overlay).isLessThan(quantity('1Mi')) &&
    a.?readOnly.orValue('') != 'true' && a.?enforceSize.orValue('') != 'true')
- message: overlayMedium must be Memory or Disk, and needs a size in overlay
  expression: >-
    %[1]s.all(a, !has(a.overlayMedium) || has(a.overlay) && a.overlayMedium in ['Memory', 'Disk'])` }}
{{- include "larder.requestPolicy" (list . "larder-storage-classes"
  `{apiGroups: [storage.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [storageclasses]}`
  "object.provisioner == 'csi.larder.dev' && has(object.parameters)" (print (printf $overlay "[object.parameters]") `
- message: onDelete must be retain or delete, and delete needs dataset and a subPath with ${pv.name}
  expression: >-
    [object.parameters].all(p, p.?onDelete.orValue('retain') == 'retain' ||
    p.onDelete == 'delete' && has(p.dataset) && p.?subPath.orValue('').contains('${pv.name}'))
- message: >-
    claims in different namespaces would share their files; use ${pv.name} or ${pvc.namespace}/${pvc.name},
    or annotate the StorageClass with larder.dev/shared=true (shared: true in the chart)
  expression: >-
    [object.parameters].all(p, !has(p.datasetSpec) && !p.?dataset.orValue(p.?datasets.orValue('')).contains('/') ||
    has(p.datasetSpec) && !(p.datasetSpec.contains('"write"') && p.datasetSpec.contains('"sources"')) ||
    p.?readOnly.orValue('') == 'true' || has(p.overlay) || !p.exists(k, p[k].contains('${pvc.name}')) ||
    p.exists(k, p[k].contains('${pv.name}') ||
    p[k].matches('(^|[^-a-z0-9}])[-a-z0-9]*[$][{]pvc[.]namespace[}][-a-z0-9]*($|[^-a-z0-9$])'))) ||
    object.metadata.?annotations[?'larder.dev/shared'].orValue('') == 'true'
`)) }}
{{- include "larder.requestPolicy" (list . "larder-static-volumes"
  `{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [persistentvolumes]}`
  "object.spec.?csi.?driver.orValue('') == 'csi.larder.dev'" (print (printf $overlay "[object.spec.csi.volumeAttributes]") `
- message: a volume with an overlay is writable; use the access mode ReadWriteMany
  expression: "!has(object.spec.csi.volumeAttributes.overlay) || object.spec.accessModes[0] != 'ReadOnlyMany'"
`)) }}
{{- $local := list }}
{{- range include "larder.pools" . | fromJsonArray }}
{{- if .localDisks }}{{ $local = append $local (include "larder.localDisksRegex" .) }}{{ end }}
{{- end }}
{{- with $local }}
{{- include "larder.requestPolicy" (list $ "larder-local-disks"
  `{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [persistentvolumes]}`
  "object.spec.?volumeMode.orValue('') != 'Block'" (printf `
- message: this path matches node.localDisks of Larder's chart, so the volume's pods could read its cache; change one of the two
  expression: >-
    !object.spec.?local.?path.orValue(object.spec.?hostPath.?path.orValue('')).matches(%s)
` (uniq . | join "|" | squote))) }}
{{- end }}
{{- $pods := `{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}` }}
{{- include "larder.requestPolicy" (list . "larder-inline-volumes" $pods
  "object.spec.?volumes.orValue([]).exists(v, v.?csi.?driver.orValue('') == 'csi.larder.dev')" (print (printf `
- message: inline volumes of csi.larder.dev are turned off; use a claim, or set csi.inlineVolumes in Larder's chart
  expression: "%t"` (.Values.csi.inlineVolumes | default false))
  (printf $overlay "object.spec.volumes.map(v, v.?csi.?driver.orValue('') == 'csi.larder.dev', v.csi.volumeAttributes)") `
- message: "an overlay in memory must be smaller than the memory limit of each container that writes to it; set overlayMedium: Disk"
  expression: >-
    object.spec.volumes.all(v, v.?csi.?driver.orValue('') != 'csi.larder.dev' || !has(v.csi.volumeAttributes.overlay) ||
    v.csi.volumeAttributes.?overlayMedium.orValue('') == 'Disk' || dyn(object.spec.containers).all(c,
    !c.?resources.?limits.?memory.hasValue() || !c.?volumeMounts.orValue([]).exists(m, m.name == v.name && !m.?readOnly.orValue(false)) ||
    quantity(v.csi.volumeAttributes.overlay).isLessThan(quantity(c.resources.limits.memory))))
`)) }}
{{- include "larder.requestPolicy" (list . "larder-gated-pods" $pods
  "object.spec.?schedulingGates.orValue([]).exists(gate, gate.name == 'larder.dev/warm')" (printf `
- message: the scheduling gate larder.dev/warm does not work in Larder's own namespace
  expression: request.namespace != %s
- message: the annotations of the gate are larder.dev/warm-paths, warm-models, warm-percent and warm-timeout
  expression: >-
    object.metadata.?annotations.orValue({}).all(key, !key.startsWith('larder.dev/warm') || key.matches('/warm-(paths|models|percent|timeout)$'))
- message: larder.dev/warm-percent must be a number from 0 to 100
  expression: object.metadata.?annotations[?'larder.dev/warm-percent'].orValue('').matches('^(100|[0-9]{0,2})$')
- message: larder.dev/warm-timeout must be a duration like 10m
  expression: object.metadata.?annotations[?'larder.dev/warm-timeout'].orValue('').matches('^(0|([0-9.]+(ns|us|ms|s|m|h|d))*)$')
- message: larder.dev/warm-paths must list absolute paths or patterns as a container sees them, like /data/train/*.tar
  expression: >-
    object.metadata.?annotations[?'larder.dev/warm-paths'].orValue('').matches(r'^[\s,]*(/([^,\n]|\{[^\n]*\})+([,\n][\s,]*|$))*$')
- message: larder.dev/warm-models must list repositories as OWNER/NAME or OWNER/NAME:PATTERN, without a revision
  expression: >-
    object.metadata.?annotations[?'larder.dev/warm-models'].orValue('').matches(
    r'^[\s,]*([-\w.]+(/[-\w.]+){0,2}(:([^,\n]|\{[^\n]*\})+)? *([,\n][\s,]*|$))*$')
` (squote .Release.Namespace))) }}
{{- include "larder.requestPolicy" (list . "larder-read-as"
  `{apiGroups: [larder.dev], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [datasets]}`
  "has(object.spec.sources) && (oldObject == null || object.spec != oldObject.spec)" (printf `
- message: pvc.readAs names a user or group that the chart's sources.pvcIdentities does not allow in this namespace
  expression: >-
    object.spec.sources.all(s, !has(s.pvc) || !has(s.pvc.readAs) || [dyn(%s)].all(allowed, request.namespace in allowed &&
    [0, 1].all(i, s.pvc.readAs.split(':')[i].split(',').all(id, allowed[request.namespace][['users', 'groups'][i]].exists(r,
    int(r.split('-')[0]) <= int(id) && r.split('-').exists(last, int(id) <= int(last)))))))
` ((.Values.sources).pvcIdentities | default dict | toJson))) }}
{{- end }}
