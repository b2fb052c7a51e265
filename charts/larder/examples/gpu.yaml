# Reserves CPUs and memory for Larder on GPU nodes with about 192 CPUs, which it otherwise shares with the pods there. Pass it after
# eks.yaml, gke.yaml or aks.yaml. NVIDIA's GPU Operator sets this label; any other one that your large nodes have works too.
node:
  pools:
    gpu:
      label: nvidia.com/gpu.count
      values: ["8"]
      memory: 32Gi
      buffers: 6Gi
      cpu: "8"
master:
  storage: 40Gi
  resources: {requests: {cpu: "2", memory: 4Gi}}
