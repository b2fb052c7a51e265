# Made by `make crds` from the tables in api/.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: cachenodes.larder.dev
spec:
  group: larder.dev
  scope: Cluster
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
        - name: "Used%"
          type: integer
          jsonPath: ".status.usedPercent"
        - name: Version
          type: string
          jsonPath: ".status.version"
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
          description: The status of a cache node. Created by Larder.
          type: object
          properties:
            apiVersion:
              description: larder.dev/v1alpha1.
              type: string
            kind:
              description: CacheNode.
              type: string
            metadata:
              type: object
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
                  description: "Conditions, for kubectl wait. Ready: the node sends heartbeats; Drained: it is cordoned and has no written data left; absent unless it is cordoned; Degraded: a tier has failed or is read-only, or a removed disk has written data; Unguarded: its drain guard pod cannot be created; absent otherwise; OperatorBlocked: the API server refuses a write of the operator; only on one CacheNode."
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
                  description: Version of larder-node.
                  type: string
                without:
                  description: Optimizations that are disabled or unavailable.
                  type: array
                  maxItems: 256
                  items:
                    type: string
                  x-kubernetes-list-type: atomic
                bytes:
                  description: Total cache capacity in bytes.
                  type: integer
                  format: int64
                size:
                  description: Human-readable size, like 7Ti.
                  type: string
                usedBytes:
                  description: Bytes in use.
                  type: integer
                  format: int64
                usedPercent:
                  description: Percentage of the capacity in use.
                  type: integer
                  format: int64
                stagedBytes:
                  description: Written data on the node, in addition to usedBytes.
                  type: integer
                  format: int64
                stagingLimitBytes:
                  description: Most written data that it takes; 0 if unlimited.
                  type: integer
                  format: int64
                orphanedBytes:
                  description: Written data on the node that the masters do not know, after a restore or their loss.
                  type: integer
                  format: int64
                retainedDatasets:
                  description: Writable datasets of the cluster whose data is kept although their Dataset is gone; at most 100.
                  type: array
                  maxItems: 256
                  items:
                    type: string
                  x-kubernetes-list-type: atomic
                advice:
                  description: Large local disks that are unused, and limits that keep the node from its speed.
                  type: array
                  maxItems: 256
                  items:
                    type: object
                    properties:
                      message:
                        description: What the node has found.
                        type: string
                      remedy:
                        description: The chart value to set.
                        type: string
                  x-kubernetes-list-type: atomic
                tiers:
                  description: The node's cache tiers.
                  type: array
                  maxItems: 256
                  items:
                    type: object
                    required:
                      - name
                    properties:
                      name:
                        description: The directory of a disk, or the name of the DRAM tier.
                        type: string
                      kind:
                        description: Type of the tier.
                        type: string
                        enum:
                          - NVMe
                          - DRAM
                      bytes:
                        description: Capacity in bytes.
                        type: integer
                        format: int64
                      usedBytes:
                        description: Bytes in use.
                        type: integer
                        format: int64
                      state:
                        description: Whether it takes new data, only serves, or is not used.
                        type: string
                        enum:
                          - Good
                          - ReadOnly
                          - Failed
                      message:
                        description: Why the tier is read-only or failed.
                        type: string
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
  names:
    kind: CacheNode
    listKind: CacheNodeList
    plural: cachenodes
    singular: cachenode
    shortNames:
      - cnode
    categories:
      - larder
