# GPU nodes with about 192 CPUs, 2 TiB of memory and 30 TB of NVMe. Add it to the values of your platform.
# docs/guides/sizing.md explains the figures.
node:
  pools:
    gpu:
      values: [p5.48xlarge, a3-highgpu-8g, Standard_ND96isr_H100_v5]
      # Use the paths at which your nodes mount their local disks. Staged writes come on top, and a tenth stays free.
      disks: [{path: /mnt/k8s-disks/0/larder-cache, size: 70%}]
      keepFree: 10
      # Enough for 67 million cached objects.
      memory: 32Gi
      buffers: 6Gi
      cpu: "8"
master:
  storage: 40Gi
  resources: {requests: {cpu: "2", memory: 4Gi}}
