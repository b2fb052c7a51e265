# For a cluster that admits no privileged pod and no host path. Pods read Datasets through the S3 gateway.
podSecurity: {restricted: true}
claimPool: {enabled: true, replicas: 3, storage: 100Gi}
s3: {enabled: true, generateCertificate: true}
