apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: d}
spec:
  sources: [{s3: {bucket: b, externalId: e}}]
