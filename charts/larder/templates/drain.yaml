{{- if and (include "larder.enabled" .) (include "larder.guardsPossible" .) }}
{{- /* Also with node.drainGuard off, because the operator then has to release the existing guards. */}}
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
  validations:
    - message: larder-operator may only manage unprivileged drain guard pods
      expression: >-
        object.metadata.name.startsWith('larder-drain-guard-') && object.spec.serviceAccountName == 'larder-operator' &&
        !has(object.spec.hostPID) && !has(object.spec.hostIPC) && !has(object.spec.hostNetwork) &&
        !has(object.spec.volumes) && !has(object.spec.initContainers) &&
        object.spec.containers.all(c, !has(c.ports) && !has(c.envFrom) && (!has(c.env) || c.env.all(e, !has(e.valueFrom))) &&
        c.securityContext.runAsNonRoot && !c.securityContext.allowPrivilegeEscalation && !has(c.securityContext.capabilities.add))
    {{- $guard := first (include "larder.drainGuard" . | fromYaml).spec.containers }}
    - message: larder-operator may only run the chart's image and command in drain guard pods
      expression: >-
        oldObject != null ? object.spec.containers == oldObject.spec.containers :
        object.spec.containers.all(c, c.image == {{ squote $guard.image }} && c.args == {{ toJson $guard.args }} && !has(c.command) &&
        !has(c.lifecycle) && !has(c.livenessProbe) && !has(c.readinessProbe) && !has(c.startupProbe))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{- include "larder.meta" (list . "operator" "larder-drain-guard") | nindent 2 }}
spec: {policyName: larder-drain-guard, validationActions: [Deny]}
{{- end }}
