{{- if include "larder.enabled" . }}
{{- $operator := .Values.operator }}
{{- if include "larder.connected" . }}
# The operator creates a missing Lease. A Helm release owns it so that rollback and uninstall handle it.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {{- include "larder.local" (list . "operator") | nindent 2 }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
{{- $sizes := include "larder.keepsSizes" . | empty | ternary (dict "larder.dev/sizes-follow-nodes" "true") dict }}
{{ include "larder.workload" (list $ "operator" (set (deepCopy $operator) "annotations" (merge $sizes ($operator.annotations | default dict)))) }}
    spec:
      {{- /* Without an operator, status stays as it was. Kubernetes would leave both on a dead node for five minutes. */}}
      {{- $tolerations := $operator.tolerations | default list }}
      {{- range list "not-ready" "unreachable" }}
      {{- $tolerations = append $tolerations (dict "key" (print "node.kubernetes.io/" .) "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 20) }}
      {{- end }}
      {{- include "larder.pod" (list . "operator" (set (deepCopy $operator) "tolerations" $tolerations)) | nindent 6 }}
      {{- include "larder.spread" (list . "operator" $operator) | nindent 6 }}
      {{- include "larder.securityContext" (list dict $operator.podSecurityContext) | nindent 6 }}
      containers:
        - name: operator
          {{- include "larder.image" (list . "operator") | nindent 10 }}
          {{- include "larder.unprivileged" $operator | nindent 10 }}
          {{- include "larder.probes" "/healthz" | nindent 10 }}
          args:
            - --kubernetes=pod
            - --lease={{ .Release.Namespace }}/larder-operator
            - --holder=$(POD)
            - --add-masters
            {{- if .Values.credentials.nodeIdentity }}
            - --node-identity
            {{- if .Values.credentials.sameIdentity }}
            - --same-identity
            {{- end }}
            {{- end }}
            {{- if (.Values.s3).enabled }}
            - --s3-endpoint=http{{ if not .Values.s3.plaintext }}s{{ end }}://larder-s3.{{ .Release.Namespace }}.svc
            - --s3-namespaces={{ include "larder.liveNamespaces" (list . .Values.s3.namespaces) | fromJsonArray | join "," }}
            {{- if .Values.s3.selfService }}
            - --s3-self-service
            {{- end }}
            {{- if .Values.s3.generateCertificate }}
            - --s3-generate-certificate
            {{- end }}
            {{- end }}
            {{- with .Values.csi.snapshots }}
            - {{ merge (deepCopy .) (dict "method" "Copy" "maxBytes" "1Ti") | toJson | print "--snapshots=" | quote }}
            {{- end }}
            {{- if include "larder.hasPool" . }}
            - --claim-pool
            {{- end }}
            {{- if include "larder.restricted" . }}
            - --no-driver
            {{- else if and (include "larder.guardsPossible" .) (dig "drainGuard" true .Values.node) (dig "enabled" true (.Values.peerCache | default dict)) }}
            - {{ include "larder.drainGuard" . | fromYaml | toJson | print "--drain-guard=" | quote }}
            {{- end }}
            {{- if and (include "larder.guardsPossible" .) (include "larder.mounts" .) }}
            - {{ include "larder.sourcePod" . | fromYaml | toJson | print "--source-pod=" | quote }}
            {{- end }}
            {{- with dig "toleratedTaints" (list "nvidia.com/gpu" "amd.com/gpu" "google.com/tpu" "aws.amazon.com/neuron") .Values.locality }}
            - {{ join "," . | print "--tolerate=" | quote }}
            {{- end }}
            {{- if (.Values.backup).schedule }}
            - --watch-backups
            {{- end }}
            - --metrics=[$(POD_IP)]:7079
            {{- include "larder.identityArgs" . | nindent 12 }}
            {{- include "larder.logArgs" . | nindent 12 }}
            {{- include "larder.items" (list $operator.extraArgs 12) }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- include "larder.items" (list $operator.env 12) }}
          resources: {{ toJson $operator.resources }}
          volumeMounts:
            {{- include "larder.identityMounts" . | nindent 12 }}
            {{- include "larder.items" (list $operator.extraVolumeMounts 12) }}
      volumes:
        {{- include "larder.identityVolumes" . | nindent 8 }}
        {{- include "larder.items" (list $operator.extraVolumes 8) }}
  replicas: {{ $operator.replicas }}
---
{{ include "larder.budget" (list . "operator") }}
{{- end }}
