apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: sales}
spec:
  sources:
    - s3: {bucket: my-bucket, prefix: sales/}
      secretRef: {name: keys}
  # New partitions appear within five minutes. Only what queries read is cached, until it is unused for a day.
  sync: {interval: 5m}
  cache: {ttl: 1d}
