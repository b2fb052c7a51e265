{{/* What the larder-node container has in the DaemonSets and in the pool on claims. */}}

{{/* ROOT: the ports that it serves. */}}
{{- define "larder.serverArgs" }}
{{- $s3 := .Values.s3 | default dict }}{{ $peers := .Values.peerCache | default dict }}
- --capabilities
- --chunks=[$(POD_IP)]:7069
- --metrics=[$(POD_IP)]:7079
{{- if dig "enabled" true $peers }}
- --peers=[$(POD_IP)]:7071
- --kube-node=$(NODE_NAME)
- --peer-timeout={{ dig "timeout" 1 $peers | int }}
- --repair-delay={{ dig "repairDelay" 300 $peers | int }}
{{- if ne (dig "handoverRate" "auto" $peers) "auto" }}
- --handover-rate={{ include "larder.mebibytes" $peers.handoverRate }}Mi
{{- end }}
{{- if $peers.plaintext }}
- --peer-plaintext
{{- end }}
{{- with $peers.interfaces }}
- {{ print "--peer-interfaces=" (join "," .) | quote }}
{{- end }}
{{- end }}
{{- if $s3.enabled }}
- --s3=[$(POD_IP)]:7072
- --s3-keys=/etc/larder-s3/keys
{{- if not $s3.plaintext }}
- --s3-tls-cert=/etc/larder-s3/tls.crt
- --s3-tls-key=/etc/larder-s3/tls.key
{{- end }}
{{- if $s3.ldapSecret }}
- --s3-ldap=/etc/larder-s3/ldap.yaml
{{- end }}
{{- if $s3.audit }}
- --s3-audit
{{- end }}
{{- end }}
{{- end }}

{{/* (list ROOT VALUES) */}}
{{- define "larder.nodeEnv" }}
{{- $root := index . 0 }}{{ $node := index . 1 }}
- {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
{{- /* A value or a file that comes from the machine could give each node another identity. */}}
{{- if and $root.Values.credentials.nodeIdentity (not (regexMatch "\"(fieldRef|hostPath)\":" (toJson (list $node.env $node.extraVolumes)))) }}
- {name: LARDER_SAME_ENVIRONMENT, value: "true"}
{{- end }}
{{- $sources := $root.Values.sources | default dict }}
{{- /* A tenant chooses the URLs, and must not reach what listens beside the node. */}}
- {name: LARDER_DENY_NETWORKS, value: {{ concat (list "127.0.0.0/8" "::1") ($sources.denyNetworks | default list) | join "," | quote }}}
{{- range $key := list "allowNetworks" "identityEndpoints" }}
{{- with get $sources $key }}
- {name: LARDER_{{ snakecase $key | upper }}, value: {{ join "," . | quote }}}
{{- end }}
{{- end }}
{{- if $sources.krb5ConfigMap }}
- {name: KRB5_CONFIG, value: /etc/krb5/krb5.conf}
{{- end }}
{{- end }}

{{/* (list ROOT VALUES) */}}
{{- define "larder.nodeMounts" }}
{{- $root := index . 0 }}{{ $node := index . 1 }}{{ $s3 := $root.Values.s3 | default dict }}{{ $sources := $root.Values.sources | default dict }}
{{- include "larder.identityMounts" $root | nindent 0 }}
{{- if $sources.krb5ConfigMap }}
- {name: krb5, mountPath: /etc/krb5, readOnly: true}
{{- end }}
{{- if $s3.enabled }}
- {name: s3, mountPath: /etc/larder-s3, readOnly: true}
{{- end }}
{{- include "larder.items" (list $node.extraVolumeMounts 0) }}
{{- end }}

{{/* (list ROOT VALUES) */}}
{{- define "larder.nodeVolumes" }}
{{- $root := index . 0 }}{{ $node := index . 1 }}{{ $s3 := $root.Values.s3 | default dict }}{{ $sources := $root.Values.sources | default dict }}
{{- include "larder.identityVolumes" $root | nindent 0 }}
{{- with $sources.krb5ConfigMap }}
- {name: krb5, configMap: {name: {{ quote . }}}}
{{- end }}
{{- if $s3.enabled }}
- name: s3 # optional, because mounts must not wait for the gateway's Secrets
  projected:
    sources:
      {{- range list "larder-s3-keys" $s3.tlsSecret $s3.ldapSecret | compact | uniq }}
      - secret: {name: {{ quote . }}, optional: true}
      {{- end }}
{{- end }}
{{- include "larder.items" (list $node.extraVolumes 0) }}
{{- end }}

{{/* ROOT: it uses the socket of a larder-node, in the volume `run`. */}}
{{- define "larder.browserContainer" }}
- name: browser
  {{- include "larder.image" (list . "operator") | nindent 2 }}
  {{- include "larder.unprivileged" dict | nindent 2 }}
  args:
    - --browser=7073
    - --kubernetes=pod
    - --identity=/dev/shm # an emptyDir would make kubectl drain ask for --delete-emptydir-data
    {{- include "larder.logArgs" . | nindent 4 }}
  ports: [{name: https, containerPort: 7073}]
  readinessProbe: {tcpSocket: {port: https}, periodSeconds: 5}
  resources: {{ toJson .Values.operator.resources }}
  volumeMounts:
    - {name: run, mountPath: /run/larder/default/node, readOnly: true}
{{- end }}


{{/* (list ROOT COMPONENT POD-SECURITY-CONTEXT): places a pod on a cache node, whose socket it uses. Unlike the DaemonSets, it must
leave a node that is drained or down. */}}
{{- define "larder.besideNode" }}
{{- $root := index . 0 }}{{ $values := $root.Values }}{{ $tolerations := list }}
{{- $selinux := include "larder.openshift" $root | empty | ternary dict (dict "seLinuxOptions" (dict "type" "spc_t")) }}
{{- range $values.node.tolerations }}{{ if .key }}{{ $tolerations = append $tolerations . }}{{ end }}{{ end }}
{{- range ($values.locality).toleratedTaints }}{{ $tolerations = append $tolerations (dict "key" . "operator" "Exists") }}{{ end }}
{{- $placement := dict "nodeSelector" $values.node.nodeSelector "tolerations" (concat $tolerations ($values.operator.tolerations | default list)) }}
{{- include "larder.pod" (list $root (index . 1) $placement) | nindent 0 }}
{{- include "larder.hostAffinity" (list $root dict list) | nindent 0 }}
{{- include "larder.securityContext" (list $selinux (index . 2)) | nindent 0 }}
{{- end }}
