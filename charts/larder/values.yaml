# `make crds` makes values.schema.json and the table of README.md of this file: a comment says what the next key is, and one that begins
# with "=" what else its value must be. Values are written as JSON.

image:
  # Where the five images of `make images` were pushed to; each is REGISTRY/larder-NAME.
  registry: "localhost"
  # Their tag; "": the version of the chart's application.
  tag: ""
  # Digests in the place of the tag, by NAME: mounter, node, csi, master, operator.
  # = {"propertyNames": {"enum": ["mounter", "node", "csi", "master", "operator"]}, "additionalProperties": {"pattern": "^sha256:"}}
  digests: {}
  # When they are pulled.
  # = {"enum": ["IfNotPresent", "Always", "Never"]}
  pullPolicy: "IfNotPresent"
  # Names of Secrets that the registry wants.
  # = {"items": {"type": "string"}}
  pullSecrets: []

log:
  # The form of all logs.
  # = {"enum": ["text", "json"]}
  format: "text"
  # The least that is logged.
  # = {"enum": ["debug", "info", "warn", "error"]}
  level: "info"

credentials:
  # Namespaces in which the operator may read Secrets. Their owners can allow the same by a RoleBinding to the ClusterRole larder-credentials.
  # = {"items": {"type": "string"}}
  namespaces: []
  # Whether a source of S3 that names no credential may use that of the nodes (their instance profile, or node.env). Whoever may make a Dataset can then read all that they may.
  nodeIdentity: false

node:
  # Folders of each node that are disk tiers, on ext4 or xfs, with the most that each holds.
  # = {"items": {"required": ["path", "size"], "additionalProperties": false, "properties": {"path": {"pattern": "^(/[^/:]+)+$"}, "size": {"pattern": "^[0-9]+[MGT]i$"}}}}
  disks: [{"path": "/var/lib/larder/cache", "size": "20Gi"}]
  # The size of a tier in memory, which outlives the pod; "0Mi": there is none.
  # = {"pattern": "^[0-9]+[MGT]i$"}
  dram: "0Mi"
  # Memory for the process, and for what it has in the page cache. The pod's limit is this and dram.
  # = {"pattern": "^[0-9]+[MGT]i$"}
  memory: "1Gi"
  # The part of it for bytes on their way from a store.
  # = {"pattern": "^[0-9]+[MGT]i$"}
  buffers: "64Mi"
  # Processor that is set aside for it. It has no limit: readers wait for it.
  cpu: "100m"
  # Folders of each node below which `file` sources may lie. Whoever may make a Dataset can read there what uid 65532 can.
  # = {"maxItems": 16, "items": {"pattern": "^(/[^/]+)+$"}}
  fileRoots: []
  # Fast features that are switched off; `larder doctor` says what each costs.
  # = {"items": {"enum": @switches}}
  without: []
  # More environment, as for a proxy on the way to the stores.
  env: []
  # Where pods may read datasets: larder-node, larder-csi and larder-mounter run on these nodes.
  nodeSelector: {}
  # Taints that those three bear.
  tolerations: [{"operator": "Exists"}]
  # Their priority.
  priorityClassName: "system-node-critical"
  # How many nodes get a new larder-node and larder-csi at once. Mounts stay.
  # = {"type": ["string", "integer"]}
  maxUnavailable: "10%"
  # Whether `helm uninstall` deletes from each node what Larder has kept there: the tiers, and its own folders.
  wipe: true

podSecurity:
  # Whether the installation labels its namespace so that Pod Security admits the mounter. A level that somebody has set there stays, and `default` is never labelled. An uninstall takes the label away again.
  label: true

mounter:
  # Of the one privileged pod.
  resources: {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "256Mi"}}

csi:
  # The kubelet's folder.
  # = {"pattern": "^(/[^/]+)+$"}
  kubeletDir: "/var/lib/kubelet"
  # Whether pods may name a dataset of their namespace in a `csi` volume of their own. It cannot be changed later.
  inlineVolumes: false
  # The image of Kubernetes' external-provisioner, which StorageClasses need; "": there are none.
  provisionerImage: ""
  # StorageClasses by name, each with `dataset` and perhaps `subPath`, `readOnly` and `profile` (docs/volumes.md).
  # = {"additionalProperties": {"required": ["dataset"], "propertyNames": {"enum": ["dataset", "subPath", "readOnly", "profile"]}, "additionalProperties": {"type": "string"}}}
  storageClasses: {}
  # Of each container of the driver.
  resources: {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "256Mi"}}

master:
  # How many there are. More may be added later, none taken away.
  # = {"enum": [1, 3, 5]}
  replicas: 3
  # The class of their volumes; "": the cluster's default.
  storageClassName: ""
  # The size of each; a million files take some 50 MB for each version that differs wholly.
  storage: "10Gi"
  # Of each.
  resources: {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}}
  # Where they run.
  nodeSelector: {}
  # Taints that they bear.
  tolerations: []
  # Their priority.
  priorityClassName: "system-cluster-critical"

operator:
  # How many there are; one acts.
  # = {"minimum": 1}
  replicas: 2
  # Of each, and of the jobs that run before an installation and before its end.
  resources: {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "512Mi"}}
  # More environment: AWS_REGION, AWS_ENDPOINT_URL_STS or a proxy, for the sources that name a service account.
  env: []
  # Where they, the controller of the CSI driver and those jobs run.
  nodeSelector: {}
  # Taints that they bear.
  tolerations: []
  # Their priority.
  priorityClassName: "system-cluster-critical"

locality:
  # Whether pods prefer the homes of their claims by themselves, where the cluster has MutatingAdmissionPolicies (1.36).
  enabled: true
  # How strongly, beside their other preferences.
  # = {"minimum": 1, "maximum": 100}
  weight: 50

networkPolicy:
  # Whether only Larder's own pods reach its ports, but for that of the metrics.
  enabled: false

monitoring:
  # A ServiceMonitor and a PodMonitor, for Prometheus' operator.
  monitors: false
  # A PrometheusRule with the alerts of files/alerts.yaml.
  alerts: false
  # A ConfigMap with files/dashboard.json, which the sidecar of Grafana finds.
  dashboard: false
  # More labels for those.
  labels: {}
