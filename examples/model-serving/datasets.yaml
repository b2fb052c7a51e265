apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: model}
spec:
  sources:
    - s3: {bucket: my-bucket, prefix: model/}
      secretRef: {name: keys}
  # Every node loads a full copy before any server asks for it. The store is read once; the nodes copy from each other.
  cache: {placement: Replicate, pin: true}
  # A server that starts early waits in open(), so that its memory map reads the cache file directly.
  volume: {profile: LargeFiles, openWait: 2m}
