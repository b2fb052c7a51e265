{{- /*
The three pods of a node meet in one folder of it. In them that is where `larder` looks for an instance, so it works by kubectl exec.
Only the mounter sees mounts: a copy of one in another pod would keep it alive.
*/}}
{{- $host := "/run/larder/kubernetes" }}
{{- $run := "/run/larder/default" }}
{{- $node := .Values.node }}
{{- $kubelet := .Values.csi.kubeletDir }}
{{- $dram := include "larder.mebibytes" $node.dram | int }}
{{- if not (or $dram $node.disks) }}{{ fail "a node needs a tier: give node.disks or node.dram" }}{{ end }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "larder.local" (list . "mounter") | nindent 2 }}
spec:
  # Never together with the two that hold the same descriptors: delete its pods when those run again.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- include "larder.selector" "mounter" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "larder.selector" "mounter" | nindent 8 }}
    spec:
      {{- include "larder.pod" (list . "mounter" $node) | nindent 6 }}
      containers:
        - name: mounter
          {{- include "larder.image" (list . "mounter") | nindent 10 }}
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          # larder-csi, if it ends too, has its sockets taken away first.
          lifecycle: {preStop: {sleep: {seconds: 3}}}
          {{- end }}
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
            - --dram={{ $run }}/dram
            {{- range $node.disks }}
            - --tier={{ .path }}
            {{- end }}
            {{- range $node.fileRoots }}
            - --file-root={{ . }}
            {{- end }}
            {{- include "larder.logArgs" . | nindent 12 }}
          resources: {{ toJson .Values.mounter.resources }}
          volumeMounts:
            {{- include "larder.hostMounts" . | nindent 12 }}
            - {name: kubelet, mountPath: {{ $kubelet }}, mountPropagation: Bidirectional}
            {{- range $i, $path := $node.fileRoots }}
            - {name: files-{{ $i }}, mountPath: {{ $path }}, readOnly: true, mountPropagation: HostToContainer}
            {{- end }}
      volumes:
        {{- include "larder.hostVolumes" . | nindent 8 }}
        - {name: kubelet, hostPath: {path: {{ $kubelet }}, type: Directory}}
        {{- range $i, $path := $node.fileRoots }}
        - {name: files-{{ $i }}, hostPath: {path: {{ $path }}, type: DirectoryOrCreate}}
        {{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "larder.local" (list . "node") | nindent 2 }}
spec:
  updateStrategy: {rollingUpdate: {maxUnavailable: {{ toJson $node.maxUnavailable }}}}
  selector:
    matchLabels: {{- include "larder.selector" "node" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "larder.selector" "node" | nindent 8 }}
    spec:
      {{- include "larder.pod" (list . "node" $node) | nindent 6 }}
      containers:
        - name: node
          {{- include "larder.image" (list . "node") | nindent 10 }}
          {{- include "larder.unprivileged" . | nindent 10 }}
          {{- include "larder.probes" "/healthz" | nindent 10 }}
          args:
            - --mounter={{ $run }}/node/mounter.sock
            - --keeper={{ $run }}/node/keeper.sock
            - --listen=unix:{{ $run }}/node/node.sock
            - --state=/var/lib/larder/state
            - --capabilities
            - --chunks=$(POD_IP):7069
            - --metrics=$(POD_IP):7079
            - --memory={{ $node.buffers }}
            {{- range $node.disks }}
            - --disk={{ .path }}:{{ .size }}
            {{- end }}
            {{- if $dram }}
            - --dram={{ $node.dram }}
            {{- end }}
            {{- with $node.without }}
            - --without={{ join "," . }}
            {{- end }}
            {{- include "larder.identityArgs" . | nindent 12 }}
            {{- include "larder.logArgs" . | nindent 12 }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- range $node.env }}
            - {{ toJson . }}
            {{- end }}
          resources:
            requests: {cpu: {{ $node.cpu | quote }}, memory: {{ add 128 $dram (include "larder.mebibytes" $node.buffers) }}Mi}
            limits: {memory: {{ add $dram (include "larder.mebibytes" $node.memory) }}Mi}
          volumeMounts:
            - {name: run, mountPath: {{ $run }}/node}
            - {name: state, mountPath: /var/lib/larder/state}
            {{- include "larder.identityMounts" . | nindent 12 }}
      volumes:
        - {name: run, hostPath: {path: {{ $host }}/node, type: DirectoryOrCreate}}
        - {name: state, hostPath: {path: /var/lib/larder/kubernetes, type: DirectoryOrCreate}}
        {{- include "larder.identityVolumes" . | nindent 8 }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "larder.local" (list . "csi") | nindent 2 }}
spec:
  updateStrategy: {rollingUpdate: {maxUnavailable: {{ toJson $node.maxUnavailable }}}}
  selector:
    matchLabels: {{- include "larder.selector" "csi" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "larder.selector" "csi" | nindent 8 }}
    spec:
      {{- include "larder.pod" (list . "csi" $node) | nindent 6 }}
      containers:
        - name: csi
          {{- include "larder.image" (list . "csi") | nindent 10 }}
          {{- include "larder.unprivileged" . | nindent 10 }}
          {{- include "larder.probes" "/readyz" | nindent 10 }}
          args:
            - --endpoint={{ $kubelet }}/plugins/csi.larder.dev.sock
            - --registration={{ $kubelet }}/plugins_registry/csi.larder.dev-reg.sock
            - --node-name=$(NODE)
            - --mounter={{ $run }}/node/mounter.sock
            - --keeper={{ $run }}/node/keeper.sock
            - --node=unix:{{ $run }}/node/node.sock
            - --state={{ $run }}/node/volumes
            - --mounts={{ $run }}/mounts
            - --metrics=$(POD_IP):7079
            {{- include "larder.logArgs" . | nindent 12 }}
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          resources: {{ toJson .Values.csi.resources }}
          volumeMounts:
            - {name: run, mountPath: {{ $run }}/node}
      volumes:
        - {name: run, hostPath: {path: {{ $host }}/node, type: DirectoryOrCreate}}
