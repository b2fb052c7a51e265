apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: d}
spec:
  sources: [{pvc: {claimName: c, path: a/../b}}]
