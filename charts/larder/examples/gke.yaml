# GKE Standard. Autopilot admits neither the privileged mounter nor writable host paths.
master:
  storageClassName: standard-rwo
node:
  # The local SSDs are mounted here only in a node pool with --ephemeral-storage-local-ssd. The kubelet shares these disks, so do not
  # lower keepFree.
  localDisks: /mnt/stateful_partition/kube-ephemeral-ssd
