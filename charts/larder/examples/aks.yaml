# Azure Kubernetes Service.
master:
  storageClassName: managed-csi
node:
  # /mnt is the temporary disk, on VM sizes that have one.
  disks: [{path: /mnt/larder-cache, size: auto}]
  # AKS leaves NVMe disks unformatted. Format them and mount them here, for example in a DaemonSet; Larder then finds them.
  localDisks: /mnt/nvme*
