apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: features}
spec:
  sources:
    - s3: {bucket: my-bucket, prefix: features/}
      secretRef: {name: keys}
  # Mounts stay at this version while syncs create newer ones. Change the number, or write Latest, to move on.
  version: 1
  retention: {versions: 100}
  # A version is a listing, not a backup. Once an object is overwritten in the store, only the cache has its old bytes.
  preload: {}
  cache: {pin: true}
