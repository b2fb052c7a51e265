apiVersion: v2
name: larder
description: Datasets kept close to the pods that read them
type: application
version: 0.1.0
appVersion: 0.1.0
# Tokens can say from then on which node their pod runs on; in 1.29 only with a feature gate, of which the notes tell.
kubeVersion: ">=1.29.0-0"
keywords: [cache, csi, dataset, s3]
