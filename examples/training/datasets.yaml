apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: samples}
spec:
  sources:
    - s3: {bucket: my-bucket, prefix: samples/}
      secretRef: {name: keys}
  # Each epoch reads everything, so start loading at once, and keep other datasets from evicting it.
  preload: {}
  cache: {pin: true}
---
apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: checkpoints}
spec:
  sources:
    - s3: {bucket: my-bucket, prefix: checkpoints/}
      secretRef: {name: keys}
  # fsync returns when two nodes have the checkpoint. It is uploaded while training goes on.
  write: {mode: WriteBack, replicas: 2}
