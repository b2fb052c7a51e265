# Made by `make crds` from the tables in api/.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: datasets.larder.dev
spec:
  group: larder.dev
  scope: Namespaced
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - name: Ready
          type: string
          jsonPath: ".status.conditions[?(@.type==\"Ready\")].status"
        - name: Size
          type: string
          jsonPath: ".status.size"
        - name: "Cached%"
          type: integer
          jsonPath: ".status.cachedPercent"
        - name: Version
          type: integer
          jsonPath: ".status.version"
        - name: Files
          type: integer
          jsonPath: ".status.files"
          priority: 1
        - name: Pending
          type: integer
          jsonPath: ".status.write.pendingBytes"
          priority: 1
        - name: Reason
          type: string
          jsonPath: ".status.conditions[?(@.type==\"Ready\")].reason"
          priority: 1
        - name: Age
          type: date
          jsonPath: ".metadata.creationTimestamp"
      subresources:
        status: {}
      schema:
        openAPIV3Schema:
          description: A file tree from one or more stores, cached close to the pods that read it.
          type: object
          required:
            - spec
          properties:
            apiVersion:
              description: larder.dev/v1alpha1.
              type: string
            kind:
              description: Dataset.
              type: string
            metadata:
              type: object
              properties:
                name:
                  description: "Name of the dataset. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                  type: string
                  maxLength: 63
                  pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
            spec:
              description: Sources, cache policy and mount options of the dataset.
              type: object
              properties:
                sources:
                  description: Stores that the dataset's files come from. Required unless write.mode is Scratch or Cache.
                  type: array
                  maxItems: 32
                  minItems: 1
                  items:
                    type: object
                    properties:
                      mountPath:
                        description: Directory in the dataset where this source appears. It is an absolute path like / or /labels.
                        type: string
                        maxLength: 4096
                        pattern: "^(/|(/([^/.]|[.][^/.]|[.][.][^/])[^/]*)+)$"
                        default: "/"
                      s3:
                        description: A bucket in Amazon S3 or an S3-compatible store.
                        type: object
                        required:
                          - bucket
                        properties:
                          bucket:
                            description: "Name of the bucket. It is the name of a bucket: letters, digits, '-', '.', '_' and ':', without s3:// or a path."
                            type: string
                            maxLength: 255
                            pattern: "^[-._:A-Za-z0-9]+$"
                          prefix:
                            description: "Key prefix to mount. It is removed from paths; a trailing slash is implied. It is a prefix of keys: at most 1024 bytes."
                            type: string
                            maxLength: 1024
                            pattern: "^"
                            default: ""
                          region:
                            description: Region that requests are signed for. Without it and without an endpoint, the node's AWS_REGION; else us-east-1. It is a region like eu-west-1.
                            type: string
                            maxLength: 63
                            pattern: "^[-_A-Za-z0-9]+$"
                          endpoint:
                            description: "URL of the store (default: the AWS endpoint of the region). It is a URL like https://host:port or https://host/path."
                            type: string
                            maxLength: 300
                            pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                          requestsPerSecond:
                            description: "The same as sources[].requestsPerSecond. If both are set, the lower one applies."
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 1000000
                          bandwidth:
                            description: "The same as sources[].bandwidth. If both are set, the lower one applies. It is an amount of bytes like 500Gi or 2G."
                            x-kubernetes-int-or-string: true
                            anyOf:
                              - type: integer
                              - type: string
                            pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                            minimum: 1
                            x-kubernetes-validations:
                              - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                                message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                          profile:
                            description: "Profile in the node's ~/.aws files to take credentials from. It is the name of a profile: letters, digits, spaces and -_./@+=,:."
                            type: string
                            maxLength: 128
                            pattern: "^[-_./@+=,: A-Za-z0-9]+$"
                          roleArn:
                            description: "IAM role to assume with the source's credentials. It is letters, digits and -_./@+=,:."
                            type: string
                            maxLength: 1224
                            pattern: "^[-_./@+=,:A-Za-z0-9]+$"
                          externalId:
                            description: "External id that the role's trust policy asks for. It is letters, digits and -_./@+=,:."
                            type: string
                            maxLength: 1224
                            pattern: "^[-_./@+=,:A-Za-z0-9]+$"
                          caSecretRef:
                            description: Secret whose ca.crt is trusted in addition to the system's CA certificates.
                            type: object
                            required:
                              - name
                            properties:
                              name:
                                description: "Name of the Secret, in the dataset's namespace. It is a name: a-z, 0-9, '-' and '.'."
                                type: string
                                maxLength: 253
                                pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$"
                          proxy:
                            description: "URL of an HTTP proxy (default: the node's proxy environment variables). It is a URL like https://host:port, without a path."
                            type: string
                            maxLength: 300
                            pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+/*$"
                          addressing:
                            description: Bucket addressing style. Auto uses path style when an endpoint is set.
                            type: string
                            enum:
                              - Auto
                              - Path
                              - VirtualHost
                            default: Auto
                          connections:
                            description: Maximum connections to the store. The default grows with the node's cores, from 128.
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 1024
                          requesterPays:
                            description: Accept the charges for reading a Requester Pays bucket.
                            type: boolean
                          skipArchived:
                            description: Leave out objects in the storage classes GLACIER and DEEP_ARCHIVE.
                            type: boolean
                        x-kubernetes-validations:
                          - rule: "!has(self.externalId) || has(self.roleArn)"
                            message: externalId requires roleArn
                      file:
                        description: A directory on the node.
                        type: object
                        required:
                          - path
                        properties:
                          path:
                            description: Absolute path of the directory. It is an absolute path.
                            type: string
                            maxLength: 4095
                            pattern: "^/"
                          symlinks:
                            description: Whether symbolic links are kept as links, followed within the directory, or skipped.
                            type: string
                            enum:
                              - Keep
                              - Follow
                              - Skip
                            default: Keep
                      http:
                        description: Files on a web server.
                        type: object
                        required:
                          - url
                        properties:
                          url:
                            description: "URL of a directory, a file list or a single file. It is a URL like https://host/directory/, without a user name or a fragment."
                            type: string
                            maxLength: 2048
                            pattern: "^[Hh][Tt][Tt][Pp][Ss]?://[^/?#@ ]+([/?][^# ]*)?$"
                          index:
                            description: How files are discovered. Auto reads index pages if the URL ends in a slash, otherwise a single file.
                            type: string
                            enum:
                              - Auto
                              - Nginx
                              - List
                              - Single
                            default: Auto
                        x-kubernetes-validations:
                          - rule: "self.index != 'Nginx' || self.url.endsWith('/')"
                            message: "index: Nginx requires a url that ends in a slash"
                          - rule: "self.index != 'Single' || !self.url.endsWith('/')"
                            message: "index: Single requires a url that does not end in a slash"
                      gcs:
                        description: A bucket of Google Cloud Storage.
                        type: object
                        required:
                          - bucket
                        properties:
                          bucket:
                            description: "Name of the bucket. It is the name of a bucket: letters, digits, '-', '.', '_' and ':', without s3:// or a path."
                            type: string
                            maxLength: 255
                            pattern: "^[-._:A-Za-z0-9]+$"
                          prefix:
                            description: "Only names below this directory, shown without it. It is a prefix of keys: at most 1024 bytes."
                            type: string
                            maxLength: 1024
                            pattern: "^"
                          endpoint:
                            description: "URL of the service (default: https://storage.googleapis.com). It is a URL like https://host:port or https://host/path."
                            type: string
                            maxLength: 300
                            pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                      azure:
                        description: A container of Azure Blob Storage or Data Lake Storage Gen2.
                        type: object
                        required:
                          - account
                          - container
                        properties:
                          account:
                            description: "Name of the storage account. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                            type: string
                            maxLength: 63
                            pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                          container:
                            description: "Name of the container or file system. It is the name of a container: a-z, 0-9 and '-'."
                            type: string
                            maxLength: 63
                            pattern: "^[-$a-z0-9]+$"
                          prefix:
                            description: "Only names below this directory, shown without it. It is a prefix of keys: at most 1024 bytes."
                            type: string
                            maxLength: 1024
                            pattern: "^"
                          endpoint:
                            description: "URL of the Blob service (default: https://ACCOUNT.blob.core.windows.net). It is a URL like https://host:port or https://host/path."
                            type: string
                            maxLength: 300
                            pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                          namespace:
                            description: "Hierarchical: Data Lake Gen2. Flat: use only the Blob endpoint, which keeps no ACLs (default: detected)."
                            type: string
                            enum:
                              - Flat
                              - Hierarchical
                      hdfs:
                        description: A directory of HDFS, read by WebHDFS.
                        type: object
                        required:
                          - nameNodes
                        properties:
                          nameNodes:
                            description: "HTTP addresses of the active and standby NameNodes, like http://nn1:9870. Each is a URL like https://host:port or https://host/path."
                            type: array
                            maxItems: 8
                            minItems: 1
                            items:
                              type: string
                              maxLength: 300
                              pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                            x-kubernetes-list-type: atomic
                          path:
                            description: The directory. It is an absolute path.
                            type: string
                            maxLength: 4095
                            pattern: "^/"
                            default: "/"
                          user:
                            description: "User name for simple authentication. It is a user name: letters, digits and -_.@$."
                            type: string
                            maxLength: 255
                            pattern: "^[-_.@$A-Za-z0-9]+$"
                      huggingFace:
                        description: Repositories of the Hugging Face Hub.
                        type: object
                        properties:
                          repo:
                            description: "OWNER/NAME of one repository. It is a repository like openai-community/gpt2, without hf://; patterns go into repos."
                            type: string
                            maxLength: 200
                            pattern: "^[_A-Za-z0-9][-_.A-Za-z0-9]*(/[_A-Za-z0-9][-_.A-Za-z0-9]*)?$"
                          repos:
                            description: "Instead of repo: patterns like org/* or datasets/org/*. The Dataset is then a Hub cache directory, filled on demand. Each is a pattern like org/* or datasets/org/name-*, without hf://."
                            type: array
                            maxItems: 128
                            minItems: 1
                            items:
                              type: string
                              maxLength: 200
                              pattern: "^((models|datasets|spaces)/)?[-_.*?A-Za-z0-9]+(/[-_.*?A-Za-z0-9]+)?$"
                            x-kubernetes-list-type: atomic
                          type:
                            description: Type of the repository.
                            type: string
                            enum:
                              - Model
                              - Dataset
                              - Space
                            default: Model
                          revision:
                            description: Branch, tag or commit. It is a branch, tag or commit.
                            type: string
                            maxLength: 255
                            pattern: "^[-_./+=@A-Za-z0-9]+$"
                            default: main
                          prefix:
                            description: "Only names below this directory, shown without it. It is a prefix of keys: at most 1024 bytes."
                            type: string
                            maxLength: 1024
                            pattern: "^"
                          endpoint:
                            description: "URL of the Hub or a mirror (default: https://huggingface.co). It is a URL like https://host:port or https://host/path."
                            type: string
                            maxLength: 300
                            pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                        x-kubernetes-validations:
                          - rule: "has(self.repo) != has(self.repos)"
                            message: give exactly one of repo and repos
                      oci:
                        description: An artifact in an OCI registry, whose layers are files or uncompressed tar archives.
                        type: object
                        required:
                          - reference
                        properties:
                          reference:
                            description: "REGISTRY/REPOSITORY:TAG, or with @sha256:DIGEST. It is a reference like ghcr.io/org/model:v1, without oci://."
                            type: string
                            maxLength: 700
                            pattern: "^([-.A-Za-z0-9]+|\\[[0-9a-fA-F:]+\\])(:[0-9]{1,5})?(/[a-z0-9][-_.a-z0-9]*)+(:[_A-Za-z0-9][-_.A-Za-z0-9]{0,127})?(@sha256:[0-9a-f]{64})?$"
                          endpoint:
                            description: "URL of a mirror, or of the registry itself (default: https://REGISTRY, and http for localhost). It is a URL like https://host:port, without a path."
                            type: string
                            maxLength: 300
                            pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+/*$"
                      pvc:
                        description: A PersistentVolumeClaim in the Dataset's namespace, read-only. Only in Kubernetes.
                        type: object
                        required:
                          - claimName
                        properties:
                          claimName:
                            description: "Name of a ReadWriteMany or ReadOnlyMany claim. It is a name: a-z, 0-9, '-' and '.'."
                            type: string
                            maxLength: 253
                            pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$"
                          path:
                            description: "Directory of the volume (default: its root). It is a path like data/train, without . or ..."
                            type: string
                            maxLength: 1024
                            pattern: "^/?(([^/.]|[.][^/.]|[.][.][^/])[^/]*/)*(([^/.]|[.][^/.]|[.][.][^/])[^/]*)?$"
                          readAs:
                            description: "UID:GID[,GID...] that reads the files, among the chart's sources.pvcIdentities (default: 65532:65532). It is a user and up to 16 groups by number, none of them 0, like 1000:1000,2000."
                            type: string
                            maxLength: 200
                            pattern: "^[1-9][0-9]{0,9}:[1-9][0-9]{0,9}(,[1-9][0-9]{0,9}){0,15}$"
                      secretRef:
                        description: Secret that holds the credentials.
                        type: object
                        required:
                          - name
                        properties:
                          name:
                            description: "Name of the Secret, in the dataset's namespace. It is a name: a-z, 0-9, '-' and '.'."
                            type: string
                            maxLength: 253
                            pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$"
                      serviceAccountName:
                        description: "Service account in the dataset's namespace whose AWS, Google Cloud or Azure identity is used. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                        type: string
                        maxLength: 63
                        pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                      anonymous:
                        description: Send requests without credentials.
                        type: boolean
                      include:
                        description: "Glob patterns of paths to include (default: all). Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                        type: array
                        maxItems: 256
                        items:
                          type: string
                          maxLength: 4095
                          pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                        x-kubernetes-list-type: atomic
                      exclude:
                        description: "Glob patterns of paths to exclude; takes precedence over include. Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                        type: array
                        maxItems: 256
                        items:
                          type: string
                          maxLength: 4095
                          pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                        x-kubernetes-list-type: atomic
                      timeout:
                        description: "How long a read may wait for the source. Without it: 10m in mounts, and 30s elsewhere, such as in the gateway. It is a duration like 30s, 10m or 1h30m."
                        type: string
                        pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                      bandwidth:
                        description: Maximum bytes per second that each node reads from this source, at least 1Ki. It is an amount of bytes like 500Gi or 2G.
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                        pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                        x-kubernetes-validations:
                          - rule: "(type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9')) && double(self) >= 1024.0 && double(self) <= 9222246136947933184.0 || !(type(self) in [int]) && (self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')) && !(self in ['0k', '0M', '0G', '0T', '0P', '0Ki', '0Mi', '0Gi', '0Ti', '0Pi'] || self == '1k' || self.startsWith('0') && (self.endsWith('k') || self.endsWith('Ki')))"
                            message: must be from 1Ki to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                      requestsPerSecond:
                        description: Maximum requests per second that each node sends to this source, writes included.
                        type: integer
                        format: int64
                        minimum: 1
                        maximum: 1000000
                      snapshot:
                        description: Show this snapshot, where the source is its destination. For a read-only Dataset in the sync mode Snapshot. It is a path like data/train, without . or ...
                        type: string
                        maxLength: 1024
                        pattern: "^/?(([^/.]|[.][^/.]|[.][.][^/])[^/]*/)*(([^/.]|[.][^/.]|[.][.][^/])[^/]*)?$"
                      at:
                        description: "Show a versioned bucket as it was at this time. For a read-only Dataset in the sync mode Snapshot. It is a time like 2027-01-04T15:04:05Z."
                        type: string
                        maxLength: 40
                        pattern: "^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[-+][0-9]{2}:[0-9]{2})$"
                      allowIncomplete:
                        description: "With at: show what the bucket has, also if it may have lost files of that time."
                        type: boolean
                    x-kubernetes-validations:
                      - rule: "[has(self.s3), has(self.http), has(self.file), has(self.gcs), has(self.azure), has(self.hdfs), has(self.huggingFace), has(self.oci), has(self.pvc)].filter(x, x == true).size() == 1"
                        message: "a source has exactly one store: s3, http, file, gcs, azure, hdfs, huggingFace, oci or pvc"
                      - rule: "!has(self.secretRef) || !has(self.anonymous) || !self.anonymous"
                        message: "a source has secretRef or anonymous: true, not both"
                      - rule: "!has(self.s3) || !has(self.s3.profile) || !(has(self.secretRef) || has(self.anonymous) && self.anonymous)"
                        message: "a source has s3.profile or one of secretRef and anonymous: true, not both"
                      - rule: "!has(self.serviceAccountName) || (has(self.s3) && !has(self.s3.profile) || has(self.gcs) || has(self.azure)) && !has(self.secretRef) && !(has(self.anonymous) && self.anonymous)"
                        message: "serviceAccountName requires s3, gcs or azure, and cannot be combined with secretRef, s3.profile or anonymous: true"
                      - rule: "!has(self.s3) || !has(self.s3.roleArn) || !(has(self.anonymous) && self.anonymous)"
                        message: "s3.roleArn cannot be combined with anonymous: true"
                      - rule: "!has(self.pvc) || !has(self.secretRef)"
                        message: a pvc source takes no secretRef
                      - rule: "!has(self.huggingFace) || !has(self.huggingFace.repos) || self.huggingFace.type == 'Model' && self.huggingFace.revision == 'main' && !has(self.huggingFace.prefix) && self.mountPath == '/' && !has(self.include) && !has(self.exclude)"
                        message: repos cannot be combined with type, revision, prefix, mountPath, include or exclude
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - mountPath
                version:
                  description: The version that mounts show. It is Latest, the number of a version or a tag.
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                  minimum: 1
                  maxLength: 63
                  pattern: "^(Latest|[a-z0-9]+([-.][a-z0-9]+)*)$"
                  x-kubernetes-validations:
                    - rule: "type(self) == int || !self.matches('^(v[0-9]+|0[0-9]*|[0-9]{20,}|[0-9]*[.][0-9.]*)$')"
                      message: must be Latest, the number of a version or a tag
                  default: Latest
                sync:
                  description: When the sources are listed again.
                  type: object
                  properties:
                    mode:
                      description: "Snapshot (default): the last listing. Lookup: also ask the store for other names. OnDemand: no full listing."
                      type: string
                      enum:
                        - Snapshot
                        - Lookup
                        - OnDemand
                    interval:
                      description: "Time between listings (default: automatic, while in use). With 0s, only on request and for new sources. It is a duration like 30s, 10m or 1h30m."
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                    paths:
                      description: "Glob patterns that limit periodic listings. Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                      type: array
                      maxItems: 256
                      items:
                        type: string
                        maxLength: 4095
                        pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                      x-kubernetes-list-type: atomic
                    events:
                      description: Follow the change events of the one s3, gcs or azure source. A listed Dataset is also synced daily by default.
                      type: object
                      properties:
                        queue:
                          description: "URL of an SQS queue, Pub/Sub subscription or Azure Storage queue that only this Dataset reads. It is a URL like https://host:port or https://host/path."
                          type: string
                          maxLength: 300
                          pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                        webhook:
                          description: Accept events at /_events/NAME of the S3 gateway, from keys that may read the Dataset.
                          type: boolean
                freshness:
                  description: How long answers of the store are reused, in Lookup, OnDemand and writable Datasets.
                  type: object
                  properties:
                    preset:
                      description: "Tables: every lifetime is 0s, except for the immutable files of Iceberg, Delta Lake, Hudi and Lance."
                      type: string
                      enum:
                        - Default
                        - Tables
                    listings:
                      description: "Lifetime of a listing (default: 1m). It is a duration like 30s, 10m or 1h30m."
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                    attributes:
                      description: "Lifetime of a file's size and version (default: 1m). It is a duration like 30s, 10m or 1h30m."
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                    misses:
                      description: "Lifetime of the answer that a name does not exist (default: 1s in mounts, otherwise 0s). It is a duration like 30s, 10m or 1h30m."
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                    rules:
                      description: Lifetimes for some paths. The first rule that matches and sets a lifetime applies.
                      type: array
                      maxItems: 32
                      items:
                        type: object
                        required:
                          - paths
                        properties:
                          paths:
                            description: "Glob patterns of files or directories. Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                            type: array
                            maxItems: 256
                            minItems: 1
                            items:
                              type: string
                              maxLength: 4095
                              pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                            x-kubernetes-list-type: atomic
                          listings:
                            description: Lifetime of listings of these directories. It is a duration like 30s, 10m or 1h30m.
                            type: string
                            pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                          attributes:
                            description: Lifetime of the size and version of these files. It is a duration like 30s, 10m or 1h30m.
                            type: string
                            pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                          misses:
                            description: Lifetime of the answer that one of these names does not exist. It is a duration like 30s, 10m or 1h30m.
                            type: string
                            pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                      x-kubernetes-list-type: atomic
                gateway:
                  description: How the S3 gateway serves the dataset.
                  type: object
                  properties:
                    bucket:
                      description: "A further bucket name for the dataset, usually that of its source. Datasets with different prefixes can share one. It is the name of a bucket: letters, digits, '-', '.', '_' and ':', without s3:// or a path."
                      type: string
                      maxLength: 255
                      pattern: "^[-._:A-Za-z0-9]+$"
                    prefix:
                      description: "Where the dataset appears in that bucket (default: the prefix of its only source, if that is mounted at /). It is a prefix of keys: at most 1024 bytes."
                      type: string
                      maxLength: 1024
                      pattern: "^"
                    headers:
                      description: "Store (default): responses carry the headers of the store's object, at one request per object. None: they do not."
                      type: string
                      enum:
                        - Store
                        - None
                retention:
                  description: Retention of old versions.
                  type: object
                  properties:
                    versions:
                      description: Maximum versions to keep, including the latest. Versions in use are always kept.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 10000
                      default: 10
                    age:
                      description: How long a superseded version is kept; 0 means no age limit. It is a duration like 30s, 10m or 1h30m.
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                      default: "0s"
                automaticTags:
                  description: Lets the first pod that names a tag create it, for the version that mounts show.
                  type: object
                  properties:
                    limit:
                      description: Maximum number of such tags. A pod that would create another one waits.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 200
                      default: 32
                    ttl:
                      description: How long such a tag stays after the last pod has used it. It is a duration like 30s, 10m or 1h30m.
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                      default: "7d"
                cache:
                  description: How the data is cached.
                  type: object
                  properties:
                    quota:
                      description: Maximum bytes to cache for this dataset. It is an amount of bytes like 500Gi or 2G.
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                      pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                      minimum: 1
                      x-kubernetes-validations:
                        - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                          message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                    floor:
                      description: Cached bytes that are protected from eviction by other datasets. It is an amount of bytes like 500Gi or 2G.
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                      pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                      minimum: 1
                      x-kubernetes-validations:
                        - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                          message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                    weight:
                      description: Relative share of a node's downloads, uploads, peer reads and read-ahead memory when datasets compete.
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 100
                      default: 1
                    tiers:
                      description: "Cache tiers to use, in order of preference (default: any)."
                      type: array
                      maxItems: 2
                      items:
                        type: string
                        enum:
                          - NVMe
                          - DRAM
                      x-kubernetes-list-type: set
                    placement:
                      description: "Auto: nodes share one cache. Local: each node caches for itself. Replicate: a full copy on each selected node. Zone: one cache for each zone."
                      type: string
                      enum:
                        - Auto
                        - Local
                        - Replicate
                        - Zone
                    replicas:
                      description: "Nodes that keep each stripe, in different zones if possible (default: 1; more than 16 count as 16)."
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 64
                    span:
                      description: "Consecutive bytes of a file that have the same owners; a multiple of 16Mi (default: 16Mi). Use 128Mi for tables that Spark reads. It cannot be changed. It is an amount of bytes like 500Gi or 2G."
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                      pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                      x-kubernetes-validations:
                        - rule: "(type(self) == int || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')) && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('16Mi')) >= 0 && quantity(string(self)).compareTo(quantity('64Gi')) <= 0"
                          message: must be from 16Mi to 64Gi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                    nodeSelector:
                      description: "Labels of the nodes that cache the dataset for the cluster (default: all nodes that have a tier)."
                      type: object
                      additionalProperties:
                        type: string
                        pattern: "^[-A-Za-z0-9_.]{0,63}$"
                      maxProperties: 32
                    shareNodeSources:
                      description: "Declares that file sources and node identities give the same data on every node, so that nodes may share it (default: nodes share what they read with an identity that the chart or larder up gives to all of them)."
                      type: boolean
                    backgroundLoad:
                      description: "Auto (default): shuffled reads of files that fit the cache start a load of the rest. Never: they do not."
                      type: string
                      enum:
                        - Auto
                        - Never
                    pin:
                      description: Never evict this dataset to make room.
                      type: boolean
                      default: false
                    ttl:
                      description: Evict files that have not been used for this long. It is a duration like 30s, 10m or 1h30m.
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                  x-kubernetes-validations:
                    - rule: "!has(self.floor) || !has(self.quota) || !isQuantity(string(self.floor)) || !isQuantity(string(self.quota)) || quantity(string(self.floor)).compareTo(quantity(string(self.quota))) <= 0"
                      message: the floor must not exceed the quota
                preload:
                  description: Load each new version into the cache automatically.
                  type: object
                  properties:
                    paths:
                      description: "Glob patterns of paths to load (default: all). Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                      type: array
                      maxItems: 256
                      items:
                        type: string
                        maxLength: 4095
                        pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                      x-kubernetes-list-type: atomic
                    bandwidth:
                      description: Maximum bytes per second to read from the sources. It is an amount of bytes like 500Gi or 2G.
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                      pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                      minimum: 1
                      x-kubernetes-validations:
                        - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                          message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                write:
                  description: Makes the dataset writable. It cannot be added or removed later.
                  type: object
                  properties:
                    mode:
                      description: "What close and fsync wait for. WriteThrough: the store. WriteBack: copies on nodes. Scratch: the same, with no store. Cache: like Scratch, but the least recently used files make room."
                      type: string
                      enum:
                        - WriteThrough
                        - WriteBack
                        - Scratch
                        - Cache
                      default: WriteThrough
                    replicas:
                      description: "Nodes that hold data until it is uploaded (default: 2 for WriteBack; in Scratch 2 where there is room; otherwise 1)."
                      type: integer
                      format: int64
                      minimum: 1
                      maximum: 5
                    cache:
                      description: Keep written data in the cache after its upload.
                      type: boolean
                      default: true
                    exclusive:
                      description: Declares that nobody else writes to the source, so listings do not expire and Larder decides conditional writes.
                      type: boolean
                    readPosixMetadata:
                      description: "Read the mode, owner and link type of each file in an object store, at one HEAD request (default: true). If false, such files are regular files with the mode and owner of spec.access."
                      type: boolean
                    bandwidth:
                      description: Maximum bytes per second that each node uploads, at least 1Ki. Not for Scratch or Cache. It is an amount of bytes like 500Gi or 2G.
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                      pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                      x-kubernetes-validations:
                        - rule: "(type(self) == int || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')) && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('1Ki')) >= 0 && quantity(string(self)).compareTo(quantity('8191Pi')) <= 0"
                          message: must be from 1Ki to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                    metadataLimit:
                      description: Maximum bytes of metadata on the masters; a file takes up to 700. It can only lower the built-in limit. It is an amount of bytes like 500Gi or 2G.
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                      pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                      minimum: 1
                      x-kubernetes-validations:
                        - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                          message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                    commitFiles:
                      description: "Glob patterns of files that are uploaded after all earlier files (default: common checkpoint and table formats). Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                      type: array
                      maxItems: 256
                      items:
                        type: string
                        maxLength: 4095
                        pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                      x-kubernetes-list-type: atomic
                    streamFiles:
                      description: "Glob patterns of logs, which are uploaded while open (default: common names; the item +defaults keeps those). Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                      type: array
                      maxItems: 256
                      items:
                        type: string
                        maxLength: 4095
                        pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                      x-kubernetes-list-type: atomic
                    atomicFiles:
                      description: "Glob patterns of files that a killed rewrite leaves unchanged (default: checkpoints; the item +defaults keeps those). Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                      type: array
                      maxItems: 256
                      items:
                        type: string
                        maxLength: 4095
                        pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                      x-kubernetes-list-type: atomic
                    commitDirectories:
                      description: "Glob patterns of directories that a new cluster hides until their first commit file is stored. Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                      type: array
                      maxItems: 16
                      items:
                        type: string
                        maxLength: 4095
                        pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                      x-kubernetes-list-type: atomic
                    scopes:
                      description: "Glob patterns of directories whose uploads do not wait for each other, one for each job, like runs/*. Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                      type: array
                      maxItems: 16
                      items:
                        type: string
                        maxLength: 4095
                        pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                      x-kubernetes-list-type: atomic
                    encryption:
                      description: "Server-side encryption of new objects on S3: AES256, aws:kms or aws:kms:dsse (default: the bucket's). It is a name of the store: letters, digits and -_./:."
                      type: string
                      maxLength: 1000
                      pattern: "^[-_./:A-Za-z0-9]+$"
                      x-kubernetes-validations:
                        - rule: "self == 'AES256' || self == 'aws:kms' || self == 'aws:kms:dsse'"
                          message: "encryption must be AES256, aws:kms or aws:kms:dsse"
                    encryptionKey:
                      description: "KMS key of new objects on S3 or Cloud Storage, or their encryption scope on Azure. It is a name of the store: letters, digits and -_./:."
                      type: string
                      maxLength: 1000
                      pattern: "^[-_./:A-Za-z0-9]+$"
                    storageClass:
                      description: "Storage class or access tier of new objects, as the store names it (default: the bucket's). It is a name of the store: letters, digits and -_./:."
                      type: string
                      maxLength: 1000
                      pattern: "^[-_./:A-Za-z0-9]+$"
                    acl:
                      description: "Canned ACL of new objects on S3 or Cloud Storage, like bucket-owner-full-control. It is a name of the store: letters, digits and -_./:."
                      type: string
                      maxLength: 1000
                      pattern: "^[-_./:A-Za-z0-9]+$"
                      x-kubernetes-validations:
                        - rule: "self == 'private' || self == 'public-read' || self == 'authenticated-read' || self == 'bucket-owner-read' || self == 'bucket-owner-full-control'"
                          message: acl must be private, public-read, authenticated-read, bucket-owner-read or bucket-owner-full-control
                  x-kubernetes-validations:
                    - rule: "(self.mode == 'Cache') == (oldSelf.mode == 'Cache')"
                      message: write.mode cannot be changed to or from Cache; create another Dataset
                    - rule: "self.mode != 'Cache' || !has(self.bandwidth) && (!has(self.replicas) || self.replicas == 1)"
                      message: "write.mode: Cache keeps one copy and uploads nothing, so it cannot have write.replicas or write.bandwidth"
                    - rule: "!has(self.bandwidth) || self.mode != 'Scratch'"
                      message: "write.mode: Scratch uploads nothing, so it cannot have write.bandwidth"
                snapshots:
                  description: Policies that say where snapshots go, and when they are taken.
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    required:
                      - method
                      - destination
                      - maxBytes
                    properties:
                      name:
                        description: "Name of the policy, for --policy and in the names of scheduled snapshots (default: default). It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                        type: string
                        maxLength: 63
                        pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                      method:
                        description: "Copy: every file is copied. Versions: stored files are recorded by their version ids in a versioned S3 bucket."
                        type: string
                        enum:
                          - Copy
                          - Versions
                      destination:
                        description: An s3, gcs, azure, hdfs or file store with credentials, as in spec.sources. Its bandwidth limits uploads too.
                        type: object
                        properties:
                          s3:
                            description: A bucket in Amazon S3 or an S3-compatible store.
                            type: object
                            required:
                              - bucket
                            properties:
                              bucket:
                                description: "Name of the bucket. It is the name of a bucket: letters, digits, '-', '.', '_' and ':', without s3:// or a path."
                                type: string
                                maxLength: 255
                                pattern: "^[-._:A-Za-z0-9]+$"
                              prefix:
                                description: "Key prefix to mount. It is removed from paths; a trailing slash is implied. It is a prefix of keys: at most 1024 bytes."
                                type: string
                                maxLength: 1024
                                pattern: "^"
                                default: ""
                              region:
                                description: Region that requests are signed for. Without it and without an endpoint, the node's AWS_REGION; else us-east-1. It is a region like eu-west-1.
                                type: string
                                maxLength: 63
                                pattern: "^[-_A-Za-z0-9]+$"
                              endpoint:
                                description: "URL of the store (default: the AWS endpoint of the region). It is a URL like https://host:port or https://host/path."
                                type: string
                                maxLength: 300
                                pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                              requestsPerSecond:
                                description: "The same as sources[].requestsPerSecond. If both are set, the lower one applies."
                                type: integer
                                format: int64
                                minimum: 1
                                maximum: 1000000
                              bandwidth:
                                description: "The same as sources[].bandwidth. If both are set, the lower one applies. It is an amount of bytes like 500Gi or 2G."
                                x-kubernetes-int-or-string: true
                                anyOf:
                                  - type: integer
                                  - type: string
                                pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                                x-kubernetes-validations:
                                  - rule: "(type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9')) && double(self) >= 1024.0 && double(self) <= 9222246136947933184.0 || !(type(self) in [int]) && (self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')) && !(self in ['0k', '0M', '0G', '0T', '0P', '0Ki', '0Mi', '0Gi', '0Ti', '0Pi'] || self == '1k' || self.startsWith('0') && (self.endsWith('k') || self.endsWith('Ki')))"
                                    message: must be from 1Ki to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                              profile:
                                description: "Profile in the node's ~/.aws files to take credentials from. It is the name of a profile: letters, digits, spaces and -_./@+=,:."
                                type: string
                                maxLength: 128
                                pattern: "^[-_./@+=,: A-Za-z0-9]+$"
                              roleArn:
                                description: "IAM role to assume with the source's credentials. It is letters, digits and -_./@+=,:."
                                type: string
                                maxLength: 1224
                                pattern: "^[-_./@+=,:A-Za-z0-9]+$"
                              externalId:
                                description: "External id that the role's trust policy asks for. It is letters, digits and -_./@+=,:."
                                type: string
                                maxLength: 1224
                                pattern: "^[-_./@+=,:A-Za-z0-9]+$"
                              caSecretRef:
                                description: Secret whose ca.crt is trusted in addition to the system's CA certificates.
                                type: object
                                required:
                                  - name
                                properties:
                                  name:
                                    description: "Name of the Secret, in the dataset's namespace. It is a name: a-z, 0-9, '-' and '.'."
                                    type: string
                                    maxLength: 253
                                    pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$"
                              proxy:
                                description: "URL of an HTTP proxy (default: the node's proxy environment variables). It is a URL like https://host:port, without a path."
                                type: string
                                maxLength: 300
                                pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+/*$"
                              addressing:
                                description: Bucket addressing style. Auto uses path style when an endpoint is set.
                                type: string
                                enum:
                                  - Auto
                                  - Path
                                  - VirtualHost
                                default: Auto
                              connections:
                                description: Maximum connections to the store. The default grows with the node's cores, from 128.
                                type: integer
                                format: int64
                                minimum: 1
                                maximum: 1024
                              requesterPays:
                                description: Accept the charges for reading a Requester Pays bucket.
                                type: boolean
                              skipArchived:
                                description: Leave out objects in the storage classes GLACIER and DEEP_ARCHIVE.
                                type: boolean
                          file:
                            description: A directory on the node.
                            type: object
                            required:
                              - path
                            properties:
                              path:
                                description: Absolute path of the directory. It is an absolute path.
                                type: string
                                maxLength: 4095
                                pattern: "^/"
                              symlinks:
                                description: Whether symbolic links are kept as links, followed within the directory, or skipped.
                                type: string
                                enum:
                                  - Keep
                                  - Follow
                                  - Skip
                                default: Keep
                          gcs:
                            description: A bucket of Google Cloud Storage.
                            type: object
                            required:
                              - bucket
                            properties:
                              bucket:
                                description: "Name of the bucket. It is the name of a bucket: letters, digits, '-', '.', '_' and ':', without s3:// or a path."
                                type: string
                                maxLength: 255
                                pattern: "^[-._:A-Za-z0-9]+$"
                              prefix:
                                description: "Only names below this directory, shown without it. It is a prefix of keys: at most 1024 bytes."
                                type: string
                                maxLength: 1024
                                pattern: "^"
                              endpoint:
                                description: "URL of the service (default: https://storage.googleapis.com). It is a URL like https://host:port or https://host/path."
                                type: string
                                maxLength: 300
                                pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                          azure:
                            description: A container of Azure Blob Storage or Data Lake Storage Gen2.
                            type: object
                            required:
                              - account
                              - container
                            properties:
                              account:
                                description: "Name of the storage account. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                                type: string
                                maxLength: 63
                                pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                              container:
                                description: "Name of the container or file system. It is the name of a container: a-z, 0-9 and '-'."
                                type: string
                                maxLength: 63
                                pattern: "^[-$a-z0-9]+$"
                              prefix:
                                description: "Only names below this directory, shown without it. It is a prefix of keys: at most 1024 bytes."
                                type: string
                                maxLength: 1024
                                pattern: "^"
                              endpoint:
                                description: "URL of the Blob service (default: https://ACCOUNT.blob.core.windows.net). It is a URL like https://host:port or https://host/path."
                                type: string
                                maxLength: 300
                                pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                              namespace:
                                description: "Hierarchical: Data Lake Gen2. Flat: use only the Blob endpoint, which keeps no ACLs (default: detected)."
                                type: string
                                enum:
                                  - Flat
                                  - Hierarchical
                          hdfs:
                            description: A directory of HDFS, read by WebHDFS.
                            type: object
                            required:
                              - nameNodes
                            properties:
                              nameNodes:
                                description: "HTTP addresses of the active and standby NameNodes, like http://nn1:9870. Each is a URL like https://host:port or https://host/path."
                                type: array
                                maxItems: 8
                                minItems: 1
                                items:
                                  type: string
                                  maxLength: 300
                                  pattern: "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$"
                                x-kubernetes-list-type: atomic
                              path:
                                description: The directory. It is an absolute path.
                                type: string
                                maxLength: 4095
                                pattern: "^/"
                                default: "/"
                              user:
                                description: "User name for simple authentication. It is a user name: letters, digits and -_.@$."
                                type: string
                                maxLength: 255
                                pattern: "^[-_.@$A-Za-z0-9]+$"
                          secretRef:
                            description: Secret that holds the credentials.
                            type: object
                            required:
                              - name
                            properties:
                              name:
                                description: "Name of the Secret, in the dataset's namespace. It is a name: a-z, 0-9, '-' and '.'."
                                type: string
                                maxLength: 253
                                pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$"
                          serviceAccountName:
                            description: "Service account in the dataset's namespace whose AWS, Google Cloud or Azure identity is used. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                            type: string
                            maxLength: 63
                            pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                          anonymous:
                            description: Send requests without credentials.
                            type: boolean
                          timeout:
                            description: "How long a read may wait for the source. Without it: 10m in mounts, and 30s elsewhere, such as in the gateway. It is a duration like 30s, 10m or 1h30m."
                            type: string
                            pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                          bandwidth:
                            description: Maximum bytes per second that each node reads from this source, at least 1Ki. It is an amount of bytes like 500Gi or 2G.
                            x-kubernetes-int-or-string: true
                            anyOf:
                              - type: integer
                              - type: string
                            pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                            x-kubernetes-validations:
                              - rule: "(type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9')) && double(self) >= 1024.0 && double(self) <= 9222246136947933184.0 || !(type(self) in [int]) && (self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')) && !(self in ['0k', '0M', '0G', '0T', '0P', '0Ki', '0Mi', '0Gi', '0Ti', '0Pi'] || self == '1k' || self.startsWith('0') && (self.endsWith('k') || self.endsWith('Ki')))"
                                message: must be from 1Ki to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                          requestsPerSecond:
                            description: Maximum requests per second that each node sends to this source, writes included.
                            type: integer
                            format: int64
                            minimum: 1
                            maximum: 1000000
                      maxBytes:
                        description: Maximum size of all snapshots at the destination, including the one that is being taken. It is an amount of bytes like 500Gi or 2G.
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                        pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                        minimum: 1
                        x-kubernetes-validations:
                          - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                            message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                      consistency:
                        description: "PointInTime (default): all files are from one moment. PerFile: each is whole, but from its own moment."
                        type: string
                        enum:
                          - PointInTime
                          - PerFile
                      schedule:
                        description: "Cron schedule in UTC, like \"0 3 * * *\" (default: snapshots are taken only on request)."
                        type: string
                      keep:
                        description: "Number of this schedule's snapshots to keep (default: all)."
                        type: integer
                        format: int64
                        minimum: 1
                        maximum: 1000
                      path:
                        description: "Directory that the schedule saves (default: the whole Dataset). It is a path like data/train, without . or ..."
                        type: string
                        maxLength: 1024
                        pattern: "^/?(([^/.]|[.][^/.]|[.][.][^/])[^/]*/)*(([^/.]|[.][^/.]|[.][.][^/])[^/]*)?$"
                      encryptionKey:
                        description: "KMS key, or on Azure the encryption scope, of all that does not keep the key of its original. It is a name of the store: letters, digits and -_./:."
                        type: string
                        maxLength: 1000
                        pattern: "^[-_./:A-Za-z0-9]+$"
                  x-kubernetes-list-type: atomic
                access:
                  description: Owner and mode of files in new mounts.
                  type: object
                  properties:
                    uid:
                      description: Owner of entries that have none stored. With 0, in a writable mount, each user owns those that all may write.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 4294967294
                      default: 0
                    gid:
                      description: Group.
                      type: integer
                      format: int64
                      minimum: 0
                      maximum: 4294967294
                      default: 0
                    mode:
                      description: "Permissions in octal. Directories also get x wherever r is set. 0444 also lets programs run from a read-only dataset, and every user write to a writable one or an overlay. It is an octal mode like \"0444\"."
                      type: string
                      pattern: "^0*[1-7][0-7]{0,3}$"
                      maxLength: 5
                      default: "0444"
                    readPosixMetadata:
                      description: "Show the modes and times that are stored with the files, at one HEAD request for each object (default: true in a writable dataset; a read-only one asks only about possible symbolic links, which false turns off too)."
                      type: boolean
                volume:
                  description: Volume and mount options.
                  type: object
                  properties:
                    create:
                      description: In Kubernetes, create a PersistentVolumeClaim of the same name.
                      type: boolean
                      default: true
                    profile:
                      description: The workload that new mounts are tuned for. Auto chooses by file sizes.
                      type: string
                      enum:
                        - Auto
                        - LargeFiles
                        - SmallFiles
                      default: Auto
                    openWait:
                      description: How long open() may wait for a file to be fully cached, which makes mmap faster. Applies to new mounts. It is a duration like 30s, 10m or 1h30m.
                      type: string
                      pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
                      default: "0s"
                    pin:
                      description: Each pod keeps its first version, and the pods of a Job share one. A pod's larder.dev/pin overrides it.
                      type: boolean
                    directReads:
                      description: Read uncached files of 64 MiB and more without the page cache. Faster for large reads, slower for small ones.
                      type: boolean
                    noexec:
                      description: Forbid executing files. Applies to new mounts.
                      type: boolean
                      default: false
              x-kubernetes-validations:
                - rule: "has(self.sources) != (has(self.write) && self.write.mode in ['Scratch', 'Cache'])"
                  message: write.mode Scratch and Cache cannot have sources, and any other Dataset needs them
                - rule: "has(self.write) == has(oldSelf.write) && has(self.sources) == has(oldSelf.sources)"
                  message: write cannot be added, removed, or changed to or from Scratch; create another Dataset
                - rule: "has(self.cache) && has(self.cache.span) ? has(oldSelf.cache) && has(oldSelf.cache.span) && self.cache.span == oldSelf.cache.span : !has(oldSelf.cache) || !has(oldSelf.cache.span)"
                  message: cache.span cannot be added, removed or changed; create another Dataset
                - rule: "!has(self.write) || self.write.mode != 'Cache' || !has(self.snapshots)"
                  message: "write.mode: Cache cannot have snapshots"
                - rule: "!has(self.write) || !has(self.sources) || size(self.sources) == 1"
                  message: a writable Dataset has one source
                - rule: "!has(self.write) || !has(self.cache) || !has(self.cache.placement) || self.cache.placement != 'Zone'"
                  message: cache.placement Zone is for read-only Datasets
                - rule: "!has(self.write) || !has(self.sources) || !has(self.sources[0].pvc)"
                  message: pvc sources are read-only
                - rule: "!has(self.sync) || !has(self.sync.events) || has(self.sources) && size(self.sources) == 1 && (has(self.sources[0].s3) || has(self.sources[0].gcs) || has(self.sources[0].azure))"
                  message: sync.events needs exactly one source, of the kind s3, gcs or azure
                - rule: "!has(self.sources) || !has(self.sources[0].huggingFace) || !has(self.sources[0].huggingFace.repos) || size(self.sources) == 1 && !has(self.write)"
                  message: huggingFace.repos must be the only source of a read-only Dataset
            status:
              description: Status, as reported by Larder.
              type: object
              default:
                observedGeneration: 0
              properties:
                observedGeneration:
                  description: Generation of the spec that this status is about.
                  type: integer
                  format: int64
                conditions:
                  description: "Conditions, for kubectl wait. Ready: a version exists and the claim is usable; Warm: the files in spec.preload are cached; Synced: the last listing of the sources succeeded; Degraded: something needs attention; InUse: it is being deleted, and pods, a claim, VolumeSnapshots or pending uploads still need it; TagLimitReached: a namespace can create no more automatic tags; absent otherwise; Mountable: always False, and present only in an installation without the CSI driver; Reconciling: the current sources have not been listed yet; Stalled: the spec is invalid."
                  type: array
                  maxItems: 16
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - type
                  items:
                    type: object
                    required:
                      - type
                      - status
                      - lastTransitionTime
                      - reason
                      - message
                    properties:
                      type:
                        description: Type of the condition.
                        type: string
                        maxLength: 316
                      status:
                        description: Status of the condition.
                        type: string
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                      observedGeneration:
                        description: Generation of the spec that the condition refers to.
                        type: integer
                        format: int64
                        minimum: 0
                      lastTransitionTime:
                        description: When the status last changed.
                        type: string
                        format: date-time
                      reason:
                        description: Why, in one word for programs.
                        type: string
                        maxLength: 1024
                        minLength: 1
                        pattern: "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"
                      message:
                        description: Why, in words for people.
                        type: string
                        maxLength: 32768
                version:
                  description: The version that new mounts show.
                  type: integer
                  format: int64
                files:
                  description: Number of files in that version, if known.
                  type: integer
                  format: int64
                bytes:
                  description: Size of that version in bytes, if known.
                  type: integer
                  format: int64
                size:
                  description: Human-readable size, like 137Gi, if known.
                  type: string
                cachedBytes:
                  description: Bytes of the current version that can be read without the store. For writable and OnDemand Datasets, the cache space used on all nodes.
                  type: integer
                  format: int64
                cachedPercent:
                  description: Percentage of the dataset that is cached. Absent for writable and OnDemand Datasets.
                  type: integer
                  format: int64
                holders:
                  description: Nodes that cache part of the current version; at most 32.
                  type: array
                  maxItems: 256
                  items:
                    type: object
                    required:
                      - node
                    properties:
                      node:
                        description: Name of the node.
                        type: string
                      bytes:
                        description: Bytes cached there, in stripes or copies.
                        type: integer
                        format: int64
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                bytesRead:
                  description: Bytes that applications read; a passthrough open counts the whole file.
                  type: integer
                  format: int64
                bytesLoaded:
                  description: The part of bytesFrom.source that loads fetched.
                  type: integer
                  format: int64
                bytesFrom:
                  description: Bytes read, by origin.
                  type: object
                  properties:
                    source:
                      description: From the dataset's sources.
                      type: integer
                      format: int64
                    peer:
                      description: From the caches of other nodes.
                      type: integer
                      format: int64
                    local:
                      description: From the node's own cache; a file that is passed through counts whole at each open.
                      type: integer
                      format: int64
                metadataId:
                  description: Identifies the metadata of a writable dataset on the masters, so that its loss is noticed.
                  type: string
                sourceClaims:
                  description: Claims that Larder has mounted for its pvc sources.
                  type: array
                  maxItems: 256
                  items:
                    type: string
                  x-kubernetes-list-type: atomic
                write:
                  description: Uploads of a writable dataset.
                  type: object
                  properties:
                    pendingBytes:
                      description: Written bytes that are not uploaded yet.
                      type: integer
                      format: int64
                    stagedBytes:
                      description: Bytes that are on cache nodes and in no store, counted once.
                      type: integer
                      format: int64
                    metadataBytes:
                      description: Bytes of metadata on the masters.
                      type: integer
                      format: int64
                    metadataLimitBytes:
                      description: Most that it can have now, given its own limit and its CacheQuota.
                      type: integer
                      format: int64
                    pendingChanges:
                      description: Uploads, renames and deletions that the store still lacks.
                      type: integer
                      format: int64
                    oldestPendingTime:
                      description: When the oldest of those changes was made.
                      type: string
                      format: date-time
                    conflicts:
                      description: Files that were renamed because someone else changed their object.
                      type: integer
                      format: int64
                    lastConflict:
                      description: The last of those files.
                      type: string
                    lastError:
                      description: Why uploads are failing.
                      type: string
                    cache:
                      description: Totals of a Cache volume.
                      type: object
                      properties:
                        opens:
                          description: Opens that found their file.
                          type: integer
                          format: int64
                        storedFiles:
                          description: Files that were stored, each after a miss.
                          type: integer
                          format: int64
                        evictedFiles:
                          description: Files that were evicted to make room.
                          type: integer
                          format: int64
                        evictedBytes:
                          description: Size of those files.
                          type: integer
                          format: int64
                        evictedAgeSeconds:
                          description: How long the last of them had been unused.
                          type: integer
                          format: int64
                        expiredFiles:
                          description: Files that were unused for longer than cache.ttl.
                          type: integer
                          format: int64
                        lostFiles:
                          description: Files that were lost with their node, data or writer.
                          type: integer
                          format: int64
                nextSync:
                  description: When the sources are listed next. An automatic sync runs only while the Dataset is in use.
                  type: object
                  properties:
                    reason:
                      description: Why it is not sooner.
                      type: string
                      enum:
                        - Scheduled
                        - StoreChanging
                        - RequestBudget
                        - Unchanged
                        - ListingFailed
                        - OnRequest
                    time:
                      description: When it is due. A sync that changes nothing else in the status leaves this in the past.
                      type: string
                      format: date-time
                    withinSeconds:
                      description: The next sync is always due within this time.
                      type: integer
                      format: int64
                sync:
                  description: Outcome of the last sync requested with the annotation larder.dev/sync-request.
                  type: object
                  properties:
                    request:
                      description: The annotation value that this outcome belongs to.
                      type: string
                    result:
                      description: Whether the sync succeeded.
                      type: string
                      enum:
                        - Complete
                        - Failed
                    version:
                      description: The latest version after a successful sync.
                      type: integer
                      format: int64
                    message:
                      description: What the sync found, or why it failed.
                      type: string
                    completionTime:
                      description: When the sync finished.
                      type: string
                      format: date-time
  names:
    kind: Dataset
    listKind: DatasetList
    plural: datasets
    singular: dataset
    shortNames:
      - dset
    categories:
      - larder
