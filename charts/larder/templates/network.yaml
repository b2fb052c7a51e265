{{- if include "larder.enabled" . }}
{{- $scrapers := .Values.networkPolicy.metricsNamespaces | default list }}
{{- /*
Policies add up, so the default one would open ports that the namespace's own policies have closed. Beside those, a new policy
admits only what Larder needs. An existing one keeps its form, whatever is added to the namespace later.
*/}}
{{- $policies := (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "").items | default list }}
{{- $own := lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "larder" }}
{{- $isolated := false }}
{{- if $own }}
{{- $isolated = hasKey ($own.metadata.annotations | default dict) "larder.dev/isolated-namespace" }}
{{- else }}
{{- range $policies }}
{{- $selector := .spec.podSelector | default dict }}
{{- if and (has "Ingress" .spec.policyTypes) (or (not $selector.matchLabels) (contains "larder" (toJson $selector.matchLabels))) }}
{{- $isolated = true }}
{{- end }}
{{- end }}
{{- end }}
{{- $restricted := or .Values.networkPolicy.enabled $isolated }}
{{- range include "larder.pools" . | fromJsonArray }}
{{- if and .hostNetwork $restricted (not $.Values.networkPolicy.extraIngress) }}
{{- fail "with node.hostNetwork, the NetworkPolicy cannot recognize larder-node; admit the nodes' addresses to the ports 7068 to 7071 in networkPolicy.extraIngress" }}
{{- end }}
{{- end }}
{{- if or $restricted (not (has "*" $scrapers)) }}
# What goes out is left alone: stores and the API server are anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "larder.local" (list . "all" "larder") | nindent 2 }}
  {{- if $isolated }}
  annotations: {larder.dev/isolated-namespace: "true"}
  {{- end }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/part-of: larder}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7079}]
      {{- if not (has "*" $scrapers) }}
      from:
        - namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: {{ prepend $scrapers .Release.Namespace | uniq | toJson }}}
      {{- end }}
    {{- if not $restricted }}
    # All other ports stay open. Larder's own are also named singly, for network plugins that do not know ranges.
    - ports: [{port: 7068}, {port: 7069}, {port: 7070}, {port: 7071}, {port: 7072}, {port: 7073}]
    - ports: [{port: 1, endPort: 7078}, {port: 7080, endPort: 65535}, {protocol: UDP}]
    {{- else }}
    {{- if and .Values.networkPolicy.enabled (.Values.s3).enabled }}
    - ports: [{port: 7072}]
    {{- end }}
    {{- if and .Values.networkPolicy.enabled (dig "enabled" true (.Values.browser | default dict)) }}
    - ports: [{port: 7073}]
    {{- end }}
    - ports: [{port: 7071}]
      from: [{podSelector: {matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [larder-node, larder-pool]}]}}]
    - ports: [{port: 7068, endPort: 7070}]
      from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [larder-master, larder-node, larder-pool, larder-operator, larder-backup]}
    {{- end }}
    {{- include "larder.items" (list .Values.networkPolicy.extraIngress 4) }}
{{- end }}
{{- end }}
