# A small k3s or kind cluster, without high availability. Both come with a default StorageClass.
master:
  replicas: 1
  storage: 1Gi
  resources: {requests: {memory: 128Mi}}
operator:
  replicas: 1
node:
  disks: [{path: /var/lib/larder/cache, size: 5Gi}]
  memory: 512Mi
