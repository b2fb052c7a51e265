# `make crds` generates values.schema.json and README.md from this file. The comment above a key describes it, and a line
# that starts with "=" adds JSON Schema constraints (mk/chart.py defines the @names). Defaults are written as JSON.

# Set to false to render nothing. An umbrella chart can use it as `condition: larder.enabled`.
enabled: true
# Extra labels on the chart's objects and pods.
# = @strings
commonLabels: {}

image:
  # Registry that `make push` published to. Each image is REGISTRY/larder-NAME.
  registry: "localhost"
  # Image tag. If empty, the chart's appVersion.
  tag: ""
  # Digests to use instead of the tag, by NAME: mounter, node, csi, master, operator.
  # = {"propertyNames": {"enum": ["mounter", "node", "csi", "master", "operator"]}, "additionalProperties": {"pattern": "^sha256:"}}
  digests: {}
  # CPU architectures that the images were published for. Pods are kept off other nodes.
  # = {"minItems": 1, "items": {"enum": ["amd64", "arm64"]}}
  architectures: ["amd64", "arm64"]
  # Image pull policy.
  # = {"enum": ["IfNotPresent", "Always", "Never"]}
  pullPolicy: "IfNotPresent"
  # Names of image pull Secrets.
  # = {"items": {"type": "string"}}
  pullSecrets: []

log:
  # Log format of all components.
  # = {"enum": ["text", "json"]}
  format: "text"
  # Lowest level that is logged.
  # = {"enum": ["debug", "info", "warn", "error"]}
  level: "info"

credentials:
  # Namespaces in which the operator may read Secrets. A namespace's owner can grant the same with a RoleBinding to the
  # ClusterRole larder-credentials.
  # = {"items": {"type": "string"}}
  namespaces: []
  # Let a source without credentials use the identity of larder-node (its service account, instance profile or node.env).
  # Anyone who can create a Dataset can then read everything that this identity can, assume its roles and empty its queues.
  nodeIdentity: false
  # With nodeIdentity: declare that all nodes have the same instance role, managed identity or GKE Workload Identity, so that they
  # share what they read with it. IRSA, EKS Pod Identity, Azure Workload Identity and keys in node.env are shared without this.
  sameIdentity: false

sources:
  # Networks (CIDR) that sources may not connect to, also by redirect. Loopback, link-local and cloud metadata addresses are always denied.
  # = {"items": {"type": "string", "pattern": "^[0-9a-fA-F:.]+(/[0-9]{1,3})?$"}, "maxItems": 45}
  denyNetworks: []
  # Exceptions from both. The longest matching prefix decides.
  # = {"items": {"type": "string", "pattern": "^[0-9a-fA-F:.]+(/[0-9]{1,3})?$"}, "maxItems": 45}
  allowNetworks: []
  # GCS and Azure endpoints, besides the clouds' own, that may receive the token of a node or service account.
  # = {"items": {"type": "string"}}
  identityEndpoints: []
  # ConfigMap in Larder's namespace with a krb5.conf, for HDFS with Kerberos. Without it, KDCs are found by DNS.
  krb5ConfigMap: ""
  # The ids that each namespace may name in `pvc.readAs`, like {"research": {"users": ["1000-1999"], "groups": ["100", "2000-2999"]}}.
  # = {"additionalProperties": {"type": "object", "required": ["users", "groups"], "maxProperties": 2, "additionalProperties": {"type": "array", "items": {"type": "string", "pattern": "^[1-9][0-9]{0,9}(-[1-9][0-9]{0,9})?$"}}}}
  pvcIdentities: {}

node:
  # Cache directories on each node (ext4 or XFS), with the maximum size of each, in bytes or as a share of its file system
  # (70%). "auto" is 50%, or 20Gi in an installation from before 0.7.0, and next to nothing on a node that has `localDisks`.
  # With `create: false`, Larder waits until the directory exists, as one on a disk that is mounted late.
  # A pool without disks and dram only reads from and writes to other nodes.
  # = {"items": {"required": ["path", "size"], "additionalProperties": false, "properties": {"path": @path, "size": {"type": "string", "pattern": "^(auto|[0-9]+([.][0-9]+)?[MGT]i?|([1-9][0-9]?|100)%)$"}, "create": {"type": "boolean"}}}}
  disks: [{"path": "/var/lib/larder/cache", "size": "auto"}]
  # Pattern for the mount points of local disks, like /mnt/nvme*. Each node also caches on every ext4 or XFS file system that is
  # mounted there, up to 32, in its subdirectory larder. Larder formats and mounts nothing.
  # = {"pattern": "^(/[-_.A-Za-z0-9*]+)*$"}
  localDisks: ""
  # Maximum size of the cache on each of those disks.
  # = {"pattern": "^([0-9]+([.][0-9]+)?[MGT]i?|([1-9][0-9]?|100)%)$"}
  localDiskSize: "70%"
  # Paths that were removed from `disks`. Larder moves written data from there to the other disks, and then deletes its cache.
  # = {"items": @path}
  retiredDisks: []
  # Percentage of each cache disk's file system to leave free. Keep it above the kubelet's eviction thresholds.
  # = {"minimum": 0, "maximum": 90}
  keepFree: 20
  # Size of the in-memory cache tier, which survives pod restarts. "0Mi" disables it.
  # = @size
  dram: "0Mi"
  # Memory limit for the process and its page cache. The pod's limit is this plus `dram`. Only the request is reserved.
  # "auto" is 32Gi, of which a small node uses little, or 4Gi in an installation from before 0.7.0.
  # = {"type": "string", "pattern": "^(auto|[0-9]+([.][0-9]+)?[MGT]i?)$"}
  memory: "auto"
  # The part of `memory` that buffers downloads. "auto" is 32Mi per CPU from 128Mi, within a quarter of `memory`, and requests 64Mi.
  # = {"type": "string", "pattern": "^(auto|[0-9]+([.][0-9]+)?[MGT]i?)$"}
  buffers: "auto"
  # CPU request. There is no CPU limit, because throttling would stall readers. Before Linux 6.9, cached reads need CPU too.
  # = {"type": ["string", "number"]}
  cpu: "250m"
  # Resource requests and limits, merged over those computed from `cpu`, `memory`, `buffers` and `dram`.
  resources: {}
  # Run larder-node in the host's network, for its full speed and all of its interfaces. It then takes the ports 7069, 7071, 7072 and
  # 7079 of each node, where no NetworkPolicy protects them.
  hostNetwork: false
  # Node label whose value selects an entry of `pools`.
  poolLabel: "node.kubernetes.io/instance-type"
  # Settings for node pools, by a name of your choice. `values` lists the pool's values of `poolLabel`. A pool can override
  # disks, localDisks, localDiskSize, retiredDisks, keepFree, dram, memory, buffers, cpu, resources, hostNetwork and without. A pool
  # with its own `label` is selected by that instead, and goes before those of `poolLabel`.
  pools: {}
  # Host directories that `file` sources may use. Anyone who can create a Dataset can read what uid 65532 can read there.
  # = {"maxItems": 16, "items": {"pattern": "^(/[^/]+)+$"}}
  fileRoots: []
  # Host directories that `file` sources may also write, as uid 65532. With fileRoots at most 16.
  # = {"maxItems": 16, "items": {"pattern": "^(/[^/]+)+$"}}
  writableFileRoots: []
  # Optimizations to disable. `larder doctor` explains the cost of each.
  # = {"items": {"enum": @switches}}
  without: []
  # Node selector for the node, CSI and mounter DaemonSets. Pods can mount datasets only on these nodes.
  nodeSelector: {}
  # Tolerations for the node, CSI and mounter DaemonSets.
  tolerations: [{"operator": "Exists"}]
  # Affinity for the node, CSI and mounter DaemonSets. Fargate and virtual-kubelet nodes are always excluded.
  affinity: {}
  # Priority class of the node, CSI and mounter DaemonSets.
  priorityClassName: "system-node-critical"
  # Number or percentage of nodes that are upgraded at the same time. Mounts stay up.
  # = {"type": ["string", "integer"]}
  maxUnavailable: "10%"
  # How long a terminating mounter or CSI pod may wait for another pod to take over the node's mounts.
  # = {"minimum": 10}
  handoverSeconds: 300
  # How long calls on a writable mount wait for the masters before they fail with EIO.
  # = {"minimum": 5, "maximum": 86400}
  mastersWaitSeconds: 600
  # While a writable Dataset exists, run an idle pod on each node that makes `kubectl drain` wait for its written data.
  drainGuard: true
  # Grace period of that pod: the longest that Karpenter waits for a node to hand over its written data.
  # = {"minimum": 60}
  drainSeconds: 86400
  # Delete the cache and Larder's state from each node on `helm uninstall`.
  wipe: true
  # Annotations on the workload object of larder-node.
  # = @strings
  annotations: {}
  # Annotations on the larder-node pods.
  # = @strings
  podAnnotations: {}
  # Extra labels on the larder-node pods.
  # = @strings
  podLabels: {}
  # Annotations on the larder-node service account, for example `eks.amazonaws.com/role-arn`.
  # = @strings
  serviceAccountAnnotations: {}
  # Pod security context, merged over the chart's.
  podSecurityContext: {}
  # Container security context, merged over the chart's. The user must stay 65532.
  securityContext: {}
  # Extra environment variables, for example HTTPS_PROXY.
  env: []
  # Extra command-line arguments.
  # = {"items": {"type": "string"}}
  extraArgs: []
  # Extra volumes.
  extraVolumes: []
  # Extra volume mounts.
  extraVolumeMounts: []

claimPool:
  # Run a pool of cache nodes on PersistentVolumeClaims, as the StatefulSet larder-pool. They mount nothing, and share the `env`,
  # `extraArgs`, `extraVolumes`, `extraVolumeMounts`, `without`, `podLabels` and `serviceAccountAnnotations` of `node`.
  enabled: false
  # Number of members, each on another Node. When it is lowered, the last ones hand over their written data before they stop.
  # = {"minimum": 0, "maximum": 1000}
  replicas: 3
  # StorageClass of their claims. If empty, the cluster's default. This cannot be changed while the pool exists.
  storageClassName: ""
  # Size of each claim, of which the cache takes 85%. This cannot be changed while the pool exists.
  # = @size
  storage: "100Gi"
  # Memory limit of each member, for the process and its page cache.
  # = @size
  memory: "4Gi"
  # CPU request of each member.
  # = {"type": ["string", "number"]}
  cpu: "250m"
  # Resource requests and limits, merged over those computed from `cpu` and `memory`.
  resources: {}
  # Node selector for the members.
  nodeSelector: {}
  # Tolerations for the members.
  tolerations: []
  # Affinity for the members.
  affinity: {}
  # Priority class.
  priorityClassName: ""
  # Annotations on the larder-pool pods.
  # = @strings
  podAnnotations: {}
  # Pod security context, merged over the chart's.
  podSecurityContext: {}

s3:
  # Serve all Datasets by the S3 API, as the Service larder-s3. Choose one of `generateCertificate`, `tlsSecret` and `plaintext`.
  enabled: false
  # Existing namespaces that get a Secret larder-s3 with the endpoint and an access key.
  # = {"items": {"type": "string", "pattern": "^[a-z0-9][-a-z0-9]{0,62}$"}, "uniqueItems": true, "maxItems": 500}
  namespaces: []
  # Also give one to each namespace that binds the ClusterRole larder-s3 to the operator, in a RoleBinding named larder-s3.
  selfService: true
  # Serve HTTPS with a generated certificate. Namespaces with a key get its authority, together with the system's roots, as the
  # ConfigMap larder-s3-ca.
  generateCertificate: false
  # Serve HTTPS with this kubernetes.io/tls Secret for larder-s3.NAMESPACE.svc.
  tlsSecret: ""
  # Serve plain HTTP. Data and the tokens of pods then cross the network unencrypted.
  plaintext: false
  # A Secret with the LDAP settings under the key ldap.yaml.
  ldapSecret: ""
  # Log each request as a line of JSON.
  audit: false

peerCache:
  # Let nodes read from each other's caches, on port 7071.
  enabled: true
  # Authenticate peers with TLS, but send the data unencrypted.
  plaintext: false
  # More network interfaces of the larder-node pods on which to serve peers, such as those that Multus adds.
  # = {"maxItems": 16, "items": {"type": "string", "pattern": "^[^,/: ]{1,15}$"}}
  interfaces: []
  # Move data between nodes by RDMA (InfiniBand, RoCE or EFA), unencrypted. Experimental.
  rdma: false
  # With `rdma`: the resource of the device plugin that larder-node requests, such as `vpc.amazonaws.com/efa`.
  rdmaResource: ""
  # With `rdmaResource`: how many of it each larder-node requests.
  # = {"minimum": 1}
  rdmaDevices: 1
  # With `rdma`: the libfabric provider (`FI_PROVIDER`). Empty: `efa`, else `verbs`.
  rdmaProvider: ""
  # Seconds of silence after which a peer counts as down.
  # = {"minimum": 1, "maximum": 60}
  timeout: 1
  # Seconds to wait for a lost node before its data is restored on the others.
  # = {"minimum": 0, "maximum": 86400}
  repairDelay: 300
  # Bytes a second at which a node hands over or restores cached data. "auto" is 32Mi per CPU, at least 128Mi.
  # = {"type": "string", "pattern": "^(auto|[0-9]+([.][0-9]+)?[MGT]i?)$"}
  handoverRate: "auto"

mounter:
  # Run larder-mounter in the host's PID namespace, so that syncs spare the mounts of pods, and writable mounts can tell who closes a file.
  hostPID: true
  # Resource requests and limits of larder-mounter, the only privileged pod.
  resources: {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "256Mi"}}
  # Annotations on the workload object of larder-mounter.
  # = @strings
  annotations: {}
  # Annotations on the larder-mounter pods.
  # = @strings
  podAnnotations: {}
  # Extra labels on the larder-mounter pods.
  # = @strings
  podLabels: {}
  # Annotations on the larder-mounter service account.
  # = @strings
  serviceAccountAnnotations: {}
  # Pod security context, merged over the chart's.
  podSecurityContext: {}
  # Container security context, merged over the chart's.
  securityContext: {}
  # Extra environment variables.
  env: []
  # Extra command-line arguments.
  # = {"items": {"type": "string"}}
  extraArgs: []
  # Extra volumes.
  extraVolumes: []
  # Extra volume mounts.
  extraVolumeMounts: []

csi:
  # The kubelet's root directory.
  # = {"pattern": "^(/[^/]+)+$"}
  kubeletDir: "/var/lib/kubelet"
  # The kubelet's podLogsDir. The names in it tell larder-mounter which pod has mounted the claim of a `pvc` source.
  # = {"pattern": "^(/[^/]+)+$"}
  podLogsDir: "/var/log/pods"
  # Let pods mount a dataset of their namespace as an inline `csi` volume.
  inlineVolumes: false
  # Turns on VolumeSnapshots and clones, like {"destination": {"s3": {"bucket": "backups"}, "secretRef": {"name": "keys"}}}. It is an
  # item of a Dataset's `spec.snapshots`, with `method` Copy, and by default `maxBytes` 1Ti for each namespace. The chart then adds the
  # VolumeSnapshotClass larder and the StorageClass larder-scratch.
  # = {"allOf": [@policy], "propertyNames": {"enum": ["destination", "method", "maxBytes", "consistency", "encryptionKey"]}, "anyOf": [{"maxProperties": 0}, {"required": ["destination"]}], "properties": {"destination": {"type": "object", "minProperties": 1}, "method": {"enum": ["Copy"]}, "maxBytes": {"type": "string", "pattern": "^[0-9]+([.][0-9]+)?[MGTP]i?$"}}}
  snapshots: {}
  # Image of the Kubernetes external-provisioner. If empty, Kubernetes' usual image where `storageClasses` or snapshots need it.
  provisionerImage: ""
  # Image of the Kubernetes csi-snapshotter. If empty, Kubernetes' usual image where `snapshots` is set. Setting it alone runs the sidecar
  # for VolumeSnapshotClasses that you create.
  snapshotterImage: ""
  # StorageClasses by name, each with `dataset`, `datasets` or `datasetSpec`, and optionally `subPath`, `readOnly`, `profile`,
  # `overlay`, `overlayMedium`, `onDelete`, `reclaimPolicy`, `enforceSize` and `shared` (claims of different namespaces may get the same files).
  # = {"additionalProperties": {"oneOf": [{"required": ["dataset"]}, {"required": ["datasets"]}, {"required": ["datasetSpec"]}], "properties": {"datasetSpec": @spec, "enforceSize": {"type": "boolean"}, "shared": {"type": "boolean"}, "overlayMedium": {"enum": ["Memory", "Disk"]}, "reclaimPolicy": {"enum": ["Delete", "Retain"]}}, "propertyNames": {"enum": ["dataset", "datasets", "datasetSpec", "subPath", "readOnly", "profile", "overlay", "overlayMedium", "onDelete", "reclaimPolicy", "enforceSize", "shared"]}, "additionalProperties": {"type": "string"}}}
  storageClasses: {}
  # Resource requests and limits of each CSI container.
  resources: {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "256Mi"}}
  # Annotations on the workload object of larder-csi.
  # = @strings
  annotations: {}
  # Annotations on the larder-csi pods.
  # = @strings
  podAnnotations: {}
  # Extra labels on the larder-csi pods.
  # = @strings
  podLabels: {}
  # Annotations on the larder-csi service account.
  # = @strings
  serviceAccountAnnotations: {}
  # Pod security context, merged over the chart's.
  podSecurityContext: {}
  # Container security context, merged over the chart's. The user must stay 65532.
  securityContext: {}
  # Extra environment variables.
  env: []
  # Extra command-line arguments.
  # = {"items": {"type": "string"}}
  extraArgs: []
  # Extra volumes.
  extraVolumes: []
  # Extra volume mounts.
  extraVolumeMounts: []

master:
  # Number of masters. It can be raised later, but not lowered.
  # = {"enum": [1, 3, 5]}
  replicas: 3
  # StorageClass of the masters' volumes. If empty, the cluster's default. This cannot be changed after installation.
  storageClassName: ""
  # Size of each master's volume. A million files take about 50 MB for each completely different version, and a
  # million written files up to 500 MB. It can be raised later if the StorageClass allows expansion.
  storage: "10Gi"
  # Resource requests and limits of each master. The memory request is 768Mi unless you set it, or 128Mi in an installation from
  # before 0.7.0. That suits one writable Dataset of any size; add 600Mi for each further one, up to one for each master.
  resources: {"requests": {"cpu": "50m"}, "limits": {"memory": "6Gi"}}
  # Keep the metadata in the format of the previous release after an upgrade, so that a rollback stays possible. The features
  # that need the new format stay off until this is false.
  holdFormat: false
  # Maximum metadata of one writable Dataset, like 40Gi; a file takes about 700 bytes. If empty, 8Gi. Raise `storage` with it.
  # = {"pattern": "^([0-9]+([.][0-9]+)?(Mi?|Gi?|Ti?)|[0-9]{7,}|[0-9]{4,}(Ki|k))?$"}
  metadataLimit: ""
  # Node selector for the masters.
  nodeSelector: {}
  # Tolerations for the masters.
  tolerations: []
  # Affinity. Without a podAntiAffinity of your own, replicas prefer different nodes.
  affinity: {}
  # Topology spread constraints. If empty, replicas are spread over zones and nodes where possible.
  topologySpreadConstraints: []
  # Priority class.
  priorityClassName: "system-cluster-critical"
  # Annotations on the workload object of larder-master.
  # = @strings
  annotations: {}
  # Annotations on the larder-master pods.
  # = @strings
  podAnnotations: {}
  # Extra labels on the larder-master pods.
  # = @strings
  podLabels: {}
  # Annotations on the larder-master service account.
  # = @strings
  serviceAccountAnnotations: {}
  # Pod security context, merged over the chart's.
  podSecurityContext: {}
  # Container security context, merged over the chart's.
  securityContext: {}
  # Extra environment variables.
  env: []
  # Extra command-line arguments.
  # = {"items": {"type": "string"}}
  extraArgs: []
  # Extra volumes.
  extraVolumes: []
  # Extra volume mounts.
  extraVolumeMounts: []

operator:
  # Number of operators. One is the leader and the others stand by.
  # = {"minimum": 1}
  replicas: 2
  # Resource requests and limits of each operator and of the hook Jobs.
  resources: {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "512Mi"}}
  # Node selector for the operators, the provisioner and the hook Jobs.
  nodeSelector: {}
  # Tolerations for the operators, the provisioner and the hook Jobs.
  tolerations: []
  # Affinity. Without a podAntiAffinity of your own, replicas prefer different nodes.
  affinity: {}
  # Topology spread constraints. If empty, replicas are spread over zones and nodes where possible.
  topologySpreadConstraints: []
  # Priority class.
  priorityClassName: "system-cluster-critical"
  # Annotations on the workload object of larder-operator.
  # = @strings
  annotations: {}
  # Annotations on the larder-operator pods.
  # = @strings
  podAnnotations: {}
  # Extra labels on the larder-operator pods.
  # = @strings
  podLabels: {}
  # Annotations on the larder-operator service account.
  # = @strings
  serviceAccountAnnotations: {}
  # Pod security context, merged over the chart's.
  podSecurityContext: {}
  # Container security context, merged over the chart's.
  securityContext: {}
  # Extra environment variables, for example AWS_REGION or AWS_ENDPOINT_URL_STS for sources that use a service account.
  env: []
  # Extra command-line arguments.
  # = {"items": {"type": "string"}}
  extraArgs: []
  # Extra volumes.
  extraVolumes: []
  # Extra volume mounts.
  extraVolumeMounts: []

browser:
  # Run larder-browser, through which users with the edit role in a namespace run `kubectl larder ls`, `where`, `pending` and
  # `lost` on its Datasets. Without it, these commands need pods/exec in Larder's namespace.
  enabled: true
  # Groups that may reach it through the API server. Each request must still prove its namespace.
  # = {"minItems": 1, "items": {"type": "string"}}
  groups: ["system:authenticated"]

backup:
  # Cron schedule for backups of the masters, for example "0 * * * *". If empty, there are none.
  schedule: ""
  # Where they are stored, like the `s3` of a Dataset's source: bucket, and optionally prefix, region and endpoint.
  s3: {}
  # A Secret in Larder's namespace with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without one, the job uses the identity of
  # the operator's service account.
  secretName: ""
  # Number of backups to keep.
  # = {"minimum": 1}
  keep: 48

podSecurity:
  # Install only what the Pod Security level `restricted` admits: masters, operator, `claimPool` and the S3 gateway. Pods cannot
  # mount Datasets then.
  restricted: false
  # Label the namespace so that Pod Security admits the mounter, and remove the label on uninstall. An existing level is
  # never overwritten, and the namespace `default` is never labelled.
  label: true

platform:
  # Check prerequisites, such as the masters' StorageClass, before Helm creates anything.
  preflight: true
  # Create a ResourceQuota for the system priority classes. GKE rejects pods of those classes without one.
  priorityQuota: true
  # Grant SecurityContextConstraints and set the SELinux type for OpenShift. "auto" detects OpenShift by its API.
  # = @auto
  openshift: "auto"
  # Render the uninstall and test hooks. With "auto", `helm install` and `helm upgrade` do and `helm template` does not.
  # = @auto
  helmHooks: "auto"

locality:
  # Make pods prefer the nodes that cache their datasets. Requires MutatingAdmissionPolicy (Kubernetes 1.36).
  enabled: true
  # Weight of that preference among the pod's other node affinities.
  # = {"minimum": 1, "maximum": 100}
  weight: 50
  # Keys of the taints that your readers tolerate. A node with any other NoSchedule or NoExecute taint gets no locality labels,
  # unless all cache nodes have one.
  # = {"items": {"type": "string", "pattern": "^[^,]+$"}}
  toleratedTaints: ["nvidia.com/gpu", "amd.com/gpu", "google.com/tpu", "aws.amazon.com/neuron"]

networkPolicy:
  # Allow only Larder's own pods to reach its ports. Those of the gateway and the browser stay open to all.
  enabled: false
  # Namespaces, besides Larder's own, whose pods may read the metrics, which name every tenant's Datasets and access keys. This applies
  # also without `enabled`. `["*"]` allows everybody.
  # = {"items": {"type": "string", "minLength": 1}}
  metricsNamespaces: ["monitoring", "prometheus", "observability", "kube-system", "gmp-system", "gke-gmp-system", "openshift-monitoring", "openshift-user-workload-monitoring", "cattle-monitoring-system"]
  # Extra ingress rules for that NetworkPolicy.
  extraIngress: []

monitoring:
  # Create a ServiceMonitor and a PodMonitor for the Prometheus Operator.
  monitors: false
  # Create a PrometheusRule with the alerts in files/alerts.yaml.
  alerts: false
  # Create a ConfigMap with files/dashboard.json for Grafana's dashboard sidecar.
  dashboard: false
  # Extra labels on those objects.
  labels: {}
