{{- /* (list ROOT NAME RULES VALIDATIONS): an admission policy for the operator's requests, and its binding. */}}
{{- define "larder.operatorPolicy" }}
{{- $root := index . 0 }}{{ $meta := include "larder.meta" (list $root "operator" (index . 1)) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{- $meta | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules: {{- index . 2 | trim | nindent 6 }}
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ $root.Release.Namespace }}:larder-operator'
  validations: {{- index . 3 | trim | nindent 4 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{- $meta | nindent 2 }}
spec: {policyName: {{ index . 1 }}, validationActions: [Deny]}
{{- end }}

{{- /* RBAC cannot limit a right to Larder's own objects. These policies do. They need Kubernetes 1.30. */}}
{{- if and (include "larder.enabled" .) (include "larder.guardsPossible" .) }}
{{- include "larder.operatorPolicy" (list . "larder-volumes" `
- {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [persistentvolumes]}
` `
- message: larder-operator may only manage volumes of csi.larder.dev
  expression: >-
    (object == null || object.spec.?csi.?driver.orValue('') == 'csi.larder.dev') &&
    (oldObject == null || oldObject.spec.?csi.?driver.orValue('') == 'csi.larder.dev')
`) }}
{{- include "larder.operatorPolicy" (list . "larder-claims" `
- {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [persistentvolumeclaims]}
` `
- message: larder-operator may only manage the claims that it created for Larder's volumes, and annotate provisioned ones
  expression: >-
    (oldObject == null || 'larder.dev/owner' in oldObject.metadata.?labels.orValue({})) &&
    (object == null || ('larder.dev/owner' in object.metadata.?labels.orValue({}) &&
    object.spec.?volumeName.orValue('').startsWith('larder-'))) ||
    request.operation == 'UPDATE' && object.spec == oldObject.spec &&
    oldObject.metadata.?annotations[?'volume.kubernetes.io/storage-provisioner'].orValue('') == 'csi.larder.dev' &&
    object.metadata.?labels == oldObject.metadata.?labels && object.metadata.?finalizers == oldObject.metadata.?finalizers &&
    object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
    [object, oldObject].all(claim, claim.metadata.annotations.all(key, key in ['larder.dev/dataset', 'larder.dev/directory'] ||
    object.metadata.annotations[?key] == oldObject.metadata.annotations[?key]))
`) }}
{{- include "larder.operatorPolicy" (list . "larder-dataset-deletion" `
- {apiGroups: [larder.dev], apiVersions: ["*"], operations: [DELETE], resources: [datasets]}
` `
- message: larder-operator may only delete the Datasets of provisioned volumes
  expression: >-
    oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'PersistentVolume') ||
    'larder.dev/retained-by' in oldObject.metadata.?annotations.orValue({})
`) }}
{{- include "larder.operatorPolicy" (list . "larder-claim-status" `
- {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [persistentvolumeclaims/status]}
` `
- message: larder-operator may only report the size of claims that csi.larder.dev provisioned
  expression: oldObject.metadata.?annotations[?'volume.kubernetes.io/storage-provisioner'].orValue('') == 'csi.larder.dev'
`) }}
{{- include "larder.operatorPolicy" (list . "larder-node-labels" `
- {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes]}
` `
- message: larder-operator may only change the *.home.larder.dev labels of nodes, and remove Larder's startup taints
  expression: >-
    (object.spec == oldObject.spec ||
    (['larder.dev/not-ready', 'startup-taint.cluster-autoscaler.kubernetes.io/larder-not-ready'].exists(key,
    object.spec.?taints.orValue([]) == oldObject.spec.?taints.orValue([]).filter(taint, taint.key != key)) &&
    [object, oldObject].all(node, dyn(node.spec).all(key, key == 'taints' || dyn(object.spec)[?key] == dyn(oldObject.spec)[?key])))) &&
    object.metadata.?annotations == oldObject.metadata.?annotations &&
    object.metadata.?finalizers == oldObject.metadata.?finalizers &&
    object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
    object.metadata.?labels.orValue({}).all(key, key.contains('.home.larder.dev/') ||
    oldObject.metadata.?labels[?key] == object.metadata.?labels[?key]) &&
    oldObject.metadata.?labels.orValue({}).all(key, key.contains('.home.larder.dev/') || key in object.metadata.?labels.orValue({}))
`) }}
{{- /* In Larder's own namespace, the policy larder-drain-guard applies instead. */}}
{{- include "larder.operatorPolicy" (list . "larder-scheduling-gate" `
- {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}
` (printf `
- message: larder-operator may only remove the scheduling gate larder.dev/warm from pods
  expression: >-
    request.namespace == %s ||
    (object.spec.?schedulingGates.orValue([]) == oldObject.spec.?schedulingGates.orValue([]).filter(gate, gate.name != 'larder.dev/warm') &&
    [object, oldObject].all(pod, dyn(pod.spec).all(key, key == 'schedulingGates' || dyn(object.spec)[?key] == dyn(oldObject.spec)[?key])) &&
    object.metadata.?labels == oldObject.metadata.?labels &&
    object.metadata.?annotations == oldObject.metadata.?annotations &&
    object.metadata.?finalizers == oldObject.metadata.?finalizers &&
    object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences)
` (squote .Release.Namespace))) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "larder.meta" (list . "operator" "larder-scheduling-gate") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- include "larder.meta" (list . "operator" "larder-scheduling-gate") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: larder-scheduling-gate}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ .Release.Namespace }}}
{{- $source := first (include "larder.sourcePod" . | fromYaml).spec.containers }}
{{- include "larder.operatorPolicy" (list . "larder-sources" `
- {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [daemonsets]}
` (printf `
- message: larder-operator may only manage the larder-source DaemonSets
  expression: >-
    (object == null ? oldObject : object).metadata.name.startsWith('larder-source-')
- message: larder-operator may only run the chart's idle, unprivileged container with one read-only claim
  expression: >-
    object == null || [object.spec.template.spec].all(pod,
    !has(pod.hostPID) && !has(pod.hostIPC) && !has(pod.hostNetwork) && !has(pod.initContainers) && !has(pod.serviceAccountName) &&
    !has(pod.securityContext.fsGroup) && !has(pod.priorityClassName) && pod.automountServiceAccountToken == false &&
    pod.volumes.all(v, v.persistentVolumeClaim.readOnly) &&
    pod.containers.all(c, c.image == %s && c.args == %s && !has(c.command) && !has(c.env) && !has(c.envFrom) && !has(c.ports) &&
    !has(c.lifecycle) && !has(c.livenessProbe) && !has(c.readinessProbe) && !has(c.startupProbe) &&
    c.volumeMounts.all(m, m.mountPath == '/source') &&
    c.securityContext.runAsNonRoot && !c.securityContext.allowPrivilegeEscalation && !has(c.securityContext.capabilities.add)))
` (squote $source.image) (toJson $source.args))) }}
---
# A namespace lets Larder read its claims by binding this role to the operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "larder.meta" (list . "operator" "larder-sources") | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], verbs: [get, create, patch, delete]}
{{- include "larder.operatorPolicy" (list . "larder-pod-deletion" `
- {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}
` `
- message: larder-operator may only delete mounter and drain guard pods
  expression: oldObject.metadata.name.startsWith('larder-mounter-') || oldObject.metadata.name.startsWith('larder-drain-guard-')
`) }}
{{- end }}
