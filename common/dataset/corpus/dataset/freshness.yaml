apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: d}
spec:
  sources: [{s3: {bucket: b}}]
  sync: {mode: OnDemand, events: {queue: "https://sqs.example/1/q", webhook: true}}
  freshness:
    preset: Tables
    listings: 1m
    rules: [{paths: ["logs/**"], listings: 1s, misses: 0s}]
