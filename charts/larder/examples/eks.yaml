# Amazon EKS. A new cluster has no default StorageClass. Install the EBS CSI driver add-on, and create the class gp3 of
# docs/guides/kubernetes-platforms.md first: a small gp2 volume has only 100 IOPS.
master:
  storageClassName: gp3
node:
  # The instance store is mounted here only with `localStorage: {strategy: RAID0}` in the node's NodeConfig. The kubelet shares these
  # disks, so do not lower keepFree.
  localDisks: /mnt/k8s-disks/*
