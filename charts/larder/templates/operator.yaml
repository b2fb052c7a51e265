apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {{- include "larder.local" (list . "operator") | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "larder.local" (list . "operator") | nindent 2 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  selector:
    matchLabels: {{- include "larder.selector" "operator" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "larder.selector" "operator" | nindent 8 }}
    spec:
      {{- include "larder.pod" (list . "operator" .Values.operator) | nindent 6 }}
      {{- include "larder.spread" (list . "operator") | nindent 6 }}
      containers:
        - name: operator
          {{- include "larder.image" (list . "operator") | nindent 10 }}
          {{- include "larder.unprivileged" . | nindent 10 }}
          {{- include "larder.probes" "/healthz" | nindent 10 }}
          args:
            - --kubernetes=pod
            - --lease={{ .Release.Namespace }}/larder-operator
            - --holder=$(POD)
            - --add-masters
            {{- if .Values.credentials.nodeIdentity }}
            - --node-identity
            {{- end }}
            - --metrics=$(POD_IP):7079
            {{- include "larder.identityArgs" . | nindent 12 }}
            {{- include "larder.logArgs" . | nindent 12 }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- range .Values.operator.env }}
            - {{ toJson . }}
            {{- end }}
          resources: {{ toJson .Values.operator.resources }}
          volumeMounts: {{- include "larder.identityMounts" . | nindent 12 }}
      volumes: {{- include "larder.identityVolumes" . | nindent 8 }}
---
{{ include "larder.budget" (list . "operator") }}
