apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: d}
spec:
  sources: [{s3: {bucket: b}}]
  cache: {floor: 2Gi, quota: 1Gi}
