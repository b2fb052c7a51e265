apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {name: d}
spec:
  sources: [{s3: {bucket: b, roleArn: "arn:aws:iam::1:role/r", externalId: e, proxy: "http://p:3128/"}}]
  cache: {backgroundLoad: Never}
  gateway: {bucket: g, prefix: p, headers: None}
  write:
    mode: WriteBack
    exclusive: true
    readPosixMetadata: false
    metadataLimit: 1Gi
    commitFiles: [_SUCCESS]
    encryption: aws:kms
    encryptionKey: alias/k
    storageClass: STANDARD_IA
    acl: private
