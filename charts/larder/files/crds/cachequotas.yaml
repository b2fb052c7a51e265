# Made by `make crds` from the tables in api/.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: cachequotas.larder.dev
spec:
  group: larder.dev
  scope: Cluster
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - name: Floor
          type: string
          jsonPath: ".spec.floor"
        - name: Limit
          type: string
          jsonPath: ".spec.limit"
        - name: Used
          type: string
          jsonPath: ".status.used"
        - name: Staged
          type: integer
          jsonPath: ".status.stagedBytes"
        - name: Metadata
          type: integer
          jsonPath: ".status.metadataBytes"
        - name: Age
          type: date
          jsonPath: ".metadata.creationTimestamp"
      subresources:
        status: {}
      schema:
        openAPIV3Schema:
          description: Limits and reserves cache space for the datasets of a group of namespaces.
          type: object
          required:
            - spec
          properties:
            apiVersion:
              description: larder.dev/v1alpha1.
              type: string
            kind:
              description: CacheQuota.
              type: string
            metadata:
              type: object
              properties:
                name:
                  description: "Name of the quota. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                  type: string
                  maxLength: 63
                  pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
            spec:
              description: The namespaces and their cache allowance.
              type: object
              required:
                - namespaces
              properties:
                namespaces:
                  description: "Namespaces that share the quota. A namespace can be in only one CacheQuota. Each is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                  type: array
                  maxItems: 256
                  minItems: 1
                  items:
                    type: string
                    maxLength: 63
                    pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                  x-kubernetes-list-type: set
                floor:
                  description: Cached bytes that are protected from eviction by other namespaces. It is an amount of bytes like 500Gi or 2G.
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                  pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                  minimum: 1
                  x-kubernetes-validations:
                    - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                      message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                limit:
                  description: Maximum bytes to cache for these namespaces together. Their written data that is in no store has the same limit. It is an amount of bytes like 500Gi or 2G.
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                  pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                  minimum: 1
                  x-kubernetes-validations:
                    - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                      message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                metadataLimit:
                  description: Maximum bytes of metadata that the writable Datasets of these namespaces keep on the masters together. It is an amount of bytes like 500Gi or 2G.
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                  pattern: "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$|[^0-9kMGTPi]$|[^KMGTP]i$"
                  minimum: 1
                  x-kubernetes-validations:
                    - rule: "type(self) in [int] || self.endsWith('0') || self.endsWith('1') || self.endsWith('2') || self.endsWith('3') || self.endsWith('4') || self.endsWith('5') || self.endsWith('6') || self.endsWith('7') || self.endsWith('8') || self.endsWith('9') || self.endsWith('k') || self.endsWith('M') || self.endsWith('G') || self.endsWith('T') || self.endsWith('P') || self.endsWith('Ki') || self.endsWith('Mi') || self.endsWith('Gi') || self.endsWith('Ti') || self.endsWith('Pi')"
                      message: must be from 1 to 8191Pi, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi
                weightLimit:
                  description: Maximum cache.weight of each Dataset in these namespaces. A higher one counts as this.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 100
                datasetLimit:
                  description: Maximum number of Datasets in these namespaces. Further ones wait. Only in Kubernetes.
                  type: integer
                  format: int64
                  minimum: 1
                  maximum: 1000000
              x-kubernetes-validations:
                - rule: "has(self.floor) || has(self.limit) || has(self.metadataLimit) || has(self.datasetLimit)"
                  message: a CacheQuota needs a floor or a limit
                - rule: "!has(self.floor) || !has(self.limit) || !isQuantity(string(self.floor)) || !isQuantity(string(self.limit)) || quantity(string(self.floor)).compareTo(quantity(string(self.limit))) <= 0"
                  message: the floor must not exceed the limit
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
                  description: "Conditions, for kubectl wait. Ready: the quota is enforced on all nodes; Stalled: the spec is invalid."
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
                usedBytes:
                  description: Cached bytes that count against this quota.
                  type: integer
                  format: int64
                stagedBytes:
                  description: Written bytes of these namespaces that are in no store.
                  type: integer
                  format: int64
                metadataBytes:
                  description: Bytes of metadata of their writable Datasets.
                  type: integer
                  format: int64
                datasets:
                  description: Number of their Datasets, without those that wait.
                  type: integer
                  format: int64
                used:
                  description: Human-readable size, like 137Gi.
                  type: string
  names:
    kind: CacheQuota
    listKind: CacheQuotaList
    plural: cachequotas
    singular: cachequota
    shortNames:
      - cquota
    categories:
      - larder
