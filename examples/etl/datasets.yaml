apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: raw}
spec:
  sources:
    - s3: {bucket: my-bucket, prefix: raw/}
      secretRef: {name: keys}
  # The input is listed when it is read, so no sync is needed. It is read once, so it gets little of the cache.
  sync: {mode: OnDemand}
  cache: {quota: 10Gi}
---
apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: clean}
spec:
  sources:
    - s3: {bucket: my-bucket, prefix: clean/}
      secretRef: {name: keys}
  # A file is in the store when close() returns, and stays cached for the next step.
  write: {mode: WriteThrough}
