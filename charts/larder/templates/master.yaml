{{- $count := int .Values.master.replicas }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "larder-master" }}
{{- if gt (int .spec.replicas) $count }}
{{- fail (printf "master.replicas is %d, and there are %d: the others would lose their majority; keep it at %d" $count (int .spec.replicas) (int .spec.replicas)) }}
{{- end }}
{{- end }}
{{- range $i := until $count }}
---
apiVersion: v1
kind: Service
metadata: {{- include "larder.local" (list $ "master" (printf "larder-master-%d" (add1 $i))) | nindent 2 }}
spec:
  # A master is ready only when it has found the others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: larder-master-{{ add1 $i }}
  ports:
    - {name: certify, port: 7068}
    - {name: raft, port: 7069}
    - {name: api, port: 7070}
    - {name: metrics, port: 7079}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "larder.local" (list . "master") | nindent 2 }}
spec:
  serviceName: larder-master
  replicas: {{ $count }}
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Retain}
  selector:
    matchLabels: {{- include "larder.selector" "master" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "larder.selector" "master" | nindent 8 }}
    spec:
      {{- include "larder.pod" (list . "master" .Values.master) | nindent 6 }}
      {{- include "larder.spread" (list . "master") | nindent 6 }}
      securityContext: {fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch}
      initContainers:
        - name: identity
          {{- include "larder.image" (list . "master") | nindent 10 }}
          {{- include "larder.unprivileged" . | nindent 10 }}
          args: [ca, issue, master, $(NUMBER), /etc/larder/identity, --ca=/etc/larder/ca]
          env: &environment
            - {name: NUMBER, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          resources: {{ toJson .Values.master.resources }}
          volumeMounts: &mounts
            - {name: ca, mountPath: /etc/larder/ca, readOnly: true}
            - {name: identity, mountPath: /etc/larder/identity}
            - {name: state, mountPath: /var/lib/larder}
      containers:
        - name: master
          {{- include "larder.image" (list . "master") | nindent 10 }}
          {{- include "larder.unprivileged" . | nindent 10 }}
          {{- include "larder.probes" "/healthz" | nindent 10 }}
          args:
            - --state=/var/lib/larder/master
            - --identity=/etc/larder/identity
            - --ca=/etc/larder/ca
            - --address=larder-master-$(NUMBER).{{ .Release.Namespace }}.svc:7069
            - --found
            {{- range include "larder.masters" (list . 7070) | splitList "," }}
            - --join={{ . }}
            {{- end }}
            - --kubernetes=pod
            - --nodes={{ .Release.Namespace }}/larder-node
            - --operators={{ .Release.Namespace }}/larder-operator
            - --metrics=$(POD_IP):7079
            {{- include "larder.logArgs" . | nindent 12 }}
          env: *environment
          resources: {{ toJson .Values.master.resources }}
          volumeMounts: *mounts
      volumes:
        - {name: ca, secret: {secretName: larder-ca, defaultMode: 288}}
        - {name: identity, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.master.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.master.storage }}}}
---
{{ include "larder.budget" (list . "master") }}
