apiVersion: v2
name: larder
description: A distributed data cache for Kubernetes
type: application
version: 0.7.0
appVersion: 0.7.0
# Larder needs the node name in service account tokens. In 1.29 that requires a feature gate (see NOTES.txt).
kubeVersion: ">=1.29.0-0"
keywords: [cache, csi, dataset, s3]
