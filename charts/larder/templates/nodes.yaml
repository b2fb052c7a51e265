{{- if include "larder.mounts" . }}
{{- /*
The three pods of a node meet in one folder of it. In them that is where `larder` looks for an instance, so it works by kubectl exec.
Only the mounter sees mounts: a copy of one in another pod would keep it alive.
*/}}
{{- $host := "/run/larder/kubernetes" }}
{{- $run := "/run/larder/default" }}
{{- $s3 := .Values.s3 | default dict }}
{{- $peers := .Values.peerCache | default dict }}
{{- $rdma := and (dig "enabled" true $peers) (dig "rdma" false $peers) }}
{{- $mounter := .Values.mounter }}{{ $csi := .Values.csi }}{{ $kubelet := $csi.kubeletDir }}
{{- /* Under container-selinux, a confined pod can use neither host directories nor the mounter's socket. */}}
{{- $selinux := include "larder.openshift" . | empty | ternary dict (dict "seLinuxOptions" (dict "type" "spc_t")) }}
{{- /* When a node changes pool, anti-affinity keeps its new pods waiting until the old ones are gone. */}}
{{- range $node := include "larder.pools" . | fromJsonArray }}
{{- $dram := include "larder.mebibytes" $node.dram | int }}
{{- $buffers := include "larder.buffers" $node | int }}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "larder.workload" (list $ "mounter" $mounter $node.name) }}
    spec:
      {{- include "larder.pod" (list $ "mounter" $node) | nindent 6 }}
      {{- include "larder.hostAffinity" (list $ $node (and $node.name (list "larder-mounter"))) | nindent 6 }}
      {{- include "larder.securityContext" (list dict $mounter.podSecurityContext) | nindent 6 }}
      {{- if ne (toString $mounter.hostPID) "false" }}
      hostPID: true
      {{- end }}
      terminationGracePeriodSeconds: {{ $node.handoverSeconds | default 300 }}
      containers:
        - name: mounter
          {{- include "larder.image" (list $ "mounter") | nindent 10 }}
          {{- include "larder.privileged" $mounter | nindent 10 }}
          lifecycle:
            preStop: # waits until the other pod holds this node's mounts
              exec: {command: [/usr/libexec/larder/larder-mounter, --handover, {{ $run }}/node/mounter.sock, {{ $run }}/node/keeper.sock]}
          args:
            - --folder={{ $run }}/mounts
            - --folder={{ $run }}/dram
            - --client={{ $run }}/node/mounter.sock:65532
            - --folder={{ $run }}/node
            - --folder=/var/lib/larder/state
            - --mount-root={{ $run }}/mounts
            - --place={{ $kubelet }}/pods/*/volumes/kubernetes.io~csi/*/mount
            - --place={{ $kubelet }}/plugins/csi.larder.dev.sock
            - --place={{ $kubelet }}/plugins_registry/csi.larder.dev-reg.sock
            - --pods={{ $kubelet }}/pods
            - --pod-logs=/var/log/pods
            {{- range $kind := list "users" "groups" }}
            {{- $allowed := list }}
            {{- range $namespace, $ids := ($.Values.sources).pvcIdentities }}
            {{- range get $ids $kind }}{{ $allowed = append $allowed (print $namespace "=" .) }}{{ end }}
            {{- end }}
            {{- with $allowed }}
            - --claim-{{ $kind }}={{ join "," . }}
            {{- end }}
            {{- end }}
            - --dram={{ $run }}/dram
            {{- range $node.disks }}
            - {{ print "--tier=" .path | quote }}
            {{- end }}
            - {{ print "--local-disks=" ($node.localDisks | default "") | quote }}
            {{- range $node.retiredDisks }}
            - {{ print "--tier=" . | quote }}
            {{- end }}
            {{- $writable := $node.writableFileRoots | default list }}
            {{- $roots := concat ($node.fileRoots | default list) $writable | uniq }}
            {{- range $roots }}
            - {{ print "--file-root=" . | quote }}
            {{- end }}
            {{- include "larder.logArgs" $ | nindent 12 }}
            {{- include "larder.items" (list $mounter.extraArgs 12) }}
          {{- with $mounter.env }}
          env: {{ toJson . }}
          {{- end }}
          resources: {{ toJson $mounter.resources }}
          volumeMounts:
            {{- include "larder.hostMounts" $node | nindent 12 }}
            - {name: kubelet, mountPath: {{ $kubelet }}, mountPropagation: Bidirectional}
            - {name: pod-logs, mountPath: /var/log/pods, readOnly: true}
            {{- range $i, $path := $node.retiredDisks }}
            - {name: retired-{{ $i }}, mountPath: {{ quote $path }}}
            {{- end }}
            {{- range $i, $path := $roots }}
            - {name: files-{{ $i }}, mountPath: {{ quote $path }}, readOnly: {{ not (has $path $writable) }}, mountPropagation: HostToContainer}
            {{- end }}
            {{- include "larder.items" (list $mounter.extraVolumeMounts 12) }}
        {{- with $node.retiredDisks }}
        - name: retire-disks
          {{- include "larder.image" (list $ "mounter") | nindent 10 }}
          {{- include "larder.privileged" $mounter | nindent 10 }}
          args: [--retire, "65532"{{ range $i, $_ := . }}, /retired/{{ $i }}/larder{{ end }}]
          resources: {{ toJson $mounter.resources }}
          volumeMounts:
            {{- range $i, $_ := . }}
            - {name: retired-{{ $i }}, mountPath: /retired/{{ $i }}}
            {{- end }}
        {{- end }}
      volumes:
        {{- include "larder.hostVolumes" $node | nindent 8 }}
        - {name: kubelet, hostPath: {path: {{ $kubelet }}, type: Directory}}
        - {name: pod-logs, hostPath: {path: {{ $csi.podLogsDir | default "/var/log/pods" }}, type: DirectoryOrCreate}}
        {{- range $i, $path := $roots }}
        - {name: files-{{ $i }}, hostPath: {path: {{ quote $path }}, type: DirectoryOrCreate}}
        {{- end }}
        {{- range $i, $path := $node.retiredDisks }}
        - {name: retired-{{ $i }}, hostPath: {path: {{ quote $path }}, type: DirectoryOrCreate}}
        {{- end }}
        {{- include "larder.items" (list $mounter.extraVolumes 8) }}
  # The operator replaces each mounter once larder-node and larder-csi on its node are up to date.
  updateStrategy: {type: OnDelete}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "larder.workload" (list $ "node" $node $node.name) }}
    spec:
      {{- include "larder.pod" (list $ "node" $node) | nindent 6 }}
      {{- include "larder.hostAffinity" (list $ $node (and $node.name (list "larder-node"))) | nindent 6 }}
      {{- include "larder.securityContext" (list $selinux $node.podSecurityContext) | nindent 6 }}
      {{- if $node.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      containers:
        - name: node
          {{- include "larder.image" (list $ "node") | nindent 10 }}
          {{- include "larder.unprivileged" $node | nindent 10 }}
          {{- include "larder.probes" "/healthz" | nindent 10 }}
            - {name: chunks, containerPort: 7069}
            - {name: peers, containerPort: 7071}
            {{- if $s3.enabled }}
            - {name: s3, containerPort: 7072}
            {{- end }}
          args:
            - --mounter={{ $run }}/node/mounter.sock
            - --keeper={{ $run }}/node/keeper.sock
            - --listen=unix:{{ $run }}/node/node.sock
            - --state=/var/lib/larder/state
            {{- include "larder.serverArgs" $ | trim | nindent 12 }}
            {{- if $rdma }}
            - --rdma
            {{- end }}
            {{- range $node.writableFileRoots }}
            - {{ print "--writable-file-root=" . | quote }}
            {{- end }}
            - --keep-free={{ dig "keepFree" 20 $node | int }}
            {{- if eq $node.buffers "auto" }}
            - --memory-limit={{ include "larder.mebibytes" $node.memory }}Mi
            {{- else }}
            - --memory={{ $buffers }}Mi
            {{- end }}
            {{- range $node.disks }}
            - {{ printf "--%sdisk=%s:%s" (and .isFallback $node.localDisks | empty | ternary "" "fallback-") .path (include "larder.diskSize" .size) | quote }}
            {{- end }}
            - {{ print "--local-disks=" ($node.localDisks | default "") | quote }}
            - --local-disk-size={{ include "larder.diskSize" ($node.localDiskSize | default "70%") }}
            {{- range $node.retiredDisks }}
            - {{ print "--retired-disk=" . | quote }}
            {{- end }}
            - --masters-wait={{ $node.mastersWaitSeconds | default 600 | int }}
            {{- if $dram }}
            - --dram={{ $dram }}Mi
            {{- end }}
            {{- with $node.without }}
            - --without={{ join "," . }}
            {{- end }}
            {{- include "larder.identityArgs" $ | nindent 12 }}
            {{- include "larder.logArgs" $ | nindent 12 }}
            {{- include "larder.items" (list $node.extraArgs 12) }}
          env:
            {{- include "larder.nodeEnv" (list $ $node) | trim | nindent 12 }}
            - {name: LARDER_CPU_REQUEST, valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: 1m}}}
            {{- with and $rdma $peers.rdmaProvider }}
            - {name: FI_PROVIDER, value: {{ quote . }}}
            {{- end }}
            {{- include "larder.items" (list $node.env 12) }}
          {{- $requests := dict "cpu" (toString $node.cpu) "memory" (printf "%dMi" (add 128 $dram $buffers)) }}
          {{- $limits := dict "memory" (printf "%dMi" (add $dram (include "larder.mebibytes" $node.memory))) }}
          {{- with and $rdma $peers.rdmaResource }}{{ $_ := set $limits . ($peers.rdmaDevices | default 1 | int | toString) }}{{ end }}
          resources: {{ mergeOverwrite (dict "requests" $requests "limits" $limits) ($node.resources | default dict) | toJson }}
          volumeMounts:
            - {name: run, mountPath: {{ $run }}/node}
            - {name: state, mountPath: /var/lib/larder/state}
            {{- include "larder.nodeMounts" (list $ $node) | trim | nindent 12 }}
      volumes:
        - {name: run, hostPath: {path: {{ $host }}/node, type: DirectoryOrCreate}}
        - {name: state, hostPath: {path: /var/lib/larder/kubernetes, type: DirectoryOrCreate}}
        {{- include "larder.nodeVolumes" (list $ $node) | trim | nindent 8 }}
  updateStrategy: {rollingUpdate: {maxUnavailable: {{ toJson $node.maxUnavailable }}}}
{{- end }}
{{- $node := .Values.node }}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "larder.workload" (list $ "csi" $csi) }}
    spec:
      {{- include "larder.pod" (list . "csi" $node) | nindent 6 }}
      {{- include "larder.hostAffinity" (list $ dict list) | nindent 6 }}
      {{- include "larder.securityContext" (list $selinux $csi.podSecurityContext) | nindent 6 }}
      terminationGracePeriodSeconds: {{ $node.handoverSeconds | default 300 }}
      containers:
        - name: csi
          {{- include "larder.image" (list . "csi") | nindent 10 }}
          {{- include "larder.unprivileged" $csi | nindent 10 }}
          {{- include "larder.probes" "/readyz" | nindent 10 }}
          lifecycle:
            preStop: # waits until the other pod holds this node's mounts
              exec: {command: [/usr/libexec/larder/larder-csi, --handover, {{ $run }}/node/keeper.sock, {{ $run }}/node/mounter.sock]}
          args:
            - --endpoint={{ $kubelet }}/plugins/csi.larder.dev.sock
            - --registration={{ $kubelet }}/plugins_registry/csi.larder.dev-reg.sock
            - --node-name=$(NODE)
            - --mounter={{ $run }}/node/mounter.sock
            - --keeper={{ $run }}/node/keeper.sock
            - --node=unix:{{ $run }}/node/node.sock
            - --state={{ $run }}/node/volumes
            - --mounts={{ $run }}/mounts
            {{- if and (include "larder.declaresInline" .) (not $csi.inlineVolumes) }}
            - --inline=refuse
            {{- end }}
            - --metrics=[$(POD_IP)]:7079
            {{- include "larder.logArgs" . | nindent 12 }}
            {{- include "larder.items" (list $csi.extraArgs 12) }}
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- include "larder.items" (list $csi.env 12) }}
          resources: {{ toJson $csi.resources }}
          volumeMounts:
            - {name: run, mountPath: {{ $run }}/node}
            {{- include "larder.items" (list $csi.extraVolumeMounts 12) }}
      volumes:
        - {name: run, hostPath: {path: {{ $host }}/node, type: DirectoryOrCreate}}
        {{- include "larder.items" (list $csi.extraVolumes 8) }}
  updateStrategy: {rollingUpdate: {maxUnavailable: {{ toJson $node.maxUnavailable }}}}
{{- end }}
