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
    %s.all(a, !has(a.overlay) || isQuantity(a.overlay) && !quantity(a.overlay).isLessThan(quantity('1Mi')) &&
    a.?readOnly.orValue('') != 'true' && a.?enforceSize.orValue('') != 'true')` }}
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
    [object.parameters].all(p, !has(p.datasetSpec) && !p.?dataset.orValue('').contains('/') ||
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
{{- if .Values.csi.inlineVolumes }}
{{- include "larder.requestPolicy" (list . "larder-inline-volumes"
  `{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}` "has(object.spec.volumes)"
  (printf $overlay "object.spec.volumes.map(v, v.?csi.?driver.orValue('') == 'csi.larder.dev', v.csi.volumeAttributes)")) }}
{{- end }}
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
