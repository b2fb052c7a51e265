apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: d}
spec:
  sources: [{file: {path: /a}}]
  sync: {events: {webhook: true}}
