{{- if and (include "larder.enabled" .) (include "larder.guardsPossible" .) }}
{{- /* Also with node.drainGuard off, because the operator then has to release the existing guards. */}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "larder.local" (list . "drain-guard") | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "larder.local" (list . "operator" "larder-drain-guard") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "larder.local" (list . "operator" "larder-drain-guard") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: larder-drain-guard}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ .Release.Namespace }}}
---
# This namespace allows privileged pods, so that Role alone would give the operator root on every node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{- include "larder.meta" (list . "operator" "larder-drain-guard") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods]}
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:larder-operator'
  variables:
    - {name: containers, expression: "dyn(object.spec.containers) + dyn(object.spec.?initContainers.orValue([]))"}
  # Validation follows the mutating webhooks and cannot tell who added what. So it limits what a pod can reach, not what it runs.
  validations:
    - message: larder-operator may only manage unprivileged drain guard pods
      expression: >-
        object.metadata.name.startsWith('larder-drain-guard-') &&
        object.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'larder-drain-guard' &&
        (oldObject != null ? object.spec == oldObject.spec : object.spec.serviceAccountName == 'larder-drain-guard') &&
        !has(object.spec.hostPID) && !has(object.spec.hostIPC) && !has(object.spec.hostNetwork) &&
        variables.containers.all(c, !c.?securityContext.?privileged.orValue(false) &&
        !c.?securityContext.?capabilities.?add.hasValue() && c.?securityContext.?procMount.orValue('Default') == 'Default' &&
        c.?ports.orValue([]).all(port, !has(port.hostPort))) &&
        (variables.containers + [dyn(object.spec)]).all(one, !one.?securityContext.?seLinuxOptions.?type.hasValue() &&
        !one.?securityContext.?sysctls.hasValue() && one.?securityContext.?seccompProfile.?type.orValue('') != 'Unconfined' &&
        one.?securityContext.?appArmorProfile.?type.orValue('') != 'Unconfined')
    - message: a drain guard pod may not use Secrets, claims or host paths; exclude it from the webhook that adds them
      expression: >-
        object.spec.?volumes.orValue([]).all(v, has(v.emptyDir) || has(v.configMap) || has(v.downwardAPI) ||
        has(v.projected) && v.projected.sources.all(source, !has(source.secret))) &&
        variables.containers.all(c, c.?envFrom.orValue([]).all(e, !has(e.secretRef)) &&
        c.?env.orValue([]).all(e, !e.?valueFrom.?secretKeyRef.hasValue()))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{- include "larder.meta" (list . "operator" "larder-drain-guard") | nindent 2 }}
spec: {policyName: larder-drain-guard, validationActions: [Deny]}
{{- end }}
