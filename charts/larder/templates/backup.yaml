{{- $backup := .Values.backup | default dict }}
{{- if and (include "larder.enabled" .) $backup.schedule }}
{{- $operator := .Values.operator }}
{{- if not ($backup.s3).bucket }}{{ fail "backup.schedule needs backup.s3.bucket" }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "larder.local" (list . "backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 3000
      template:
        metadata:
          labels: {{ merge (include "larder.selector" "backup" | fromYaml) ($operator.podLabels | default dict) (.Values.commonLabels | default dict) (include "larder.noSidecars" . | fromYaml) | toJson }}
          annotations: {{ merge dict ($operator.podAnnotations | default dict) (include "larder.noSidecars" . | fromYaml) | toJson }}
        spec:
          {{- /* The masters give backups only to the operator's account. */}}
          {{- include "larder.pod" (list . "operator" (omit $operator "priorityClassName")) | nindent 10 }}
          {{- include "larder.affinity" (list . (pick ($operator.affinity | default dict) "nodeAffinity") list) | nindent 10 }}
          {{- include "larder.securityContext" (list dict $operator.podSecurityContext) | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "larder.image" (list . "operator") | nindent 14 }}
              {{- include "larder.unprivileged" $operator | nindent 14 }}
              args:
                - {{ dict "s3" $backup.s3 | toJson | print "--backup=" | quote }}
                - --kubernetes=pod
                - --keep={{ $backup.keep | default 48 | int }}
                {{- include "larder.identityArgs" . | nindent 16 }}
                {{- include "larder.logArgs" . | nindent 16 }}
              {{- with $operator.env }}
              env: {{ toJson . }}
              {{- end }}
              {{- with $backup.secretName }}
              envFrom: [{secretRef: {name: {{ quote . }}}}]
              {{- end }}
              resources: {{ toJson $operator.resources }}
              volumeMounts:
                {{- include "larder.identityMounts" . | nindent 16 }}
                - {name: spool, mountPath: /tmp}
          volumes:
            {{- include "larder.identityVolumes" . | nindent 12 }}
            - {name: spool, emptyDir: {}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "larder.local" (list . "backup") | nindent 2 }}
rules:
  - {apiGroups: [batch], resources: [cronjobs], resourceNames: [larder-backup], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "larder.local" (list . "backup") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: larder-backup}
subjects:
  - {kind: ServiceAccount, name: larder-operator, namespace: {{ .Release.Namespace }}}
{{- end }}
