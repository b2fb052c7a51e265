# Made by `make crds` from the tables in api/.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dataloads.larder.dev
spec:
  group: larder.dev
  scope: Namespaced
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - name: Dataset
          type: string
          jsonPath: ".spec.dataset"
        - name: Complete
          type: string
          jsonPath: ".status.conditions[?(@.type==\"Complete\")].status"
        - name: "Done%"
          type: integer
          jsonPath: ".status.percent"
        - name: Remaining
          type: string
          jsonPath: ".status.remaining"
        - name: Failed
          type: integer
          jsonPath: ".status.objectsFailed"
          priority: 1
        - name: Reason
          type: string
          jsonPath: ".status.conditions[?(@.type==\"Complete\")].reason"
          priority: 1
        - name: Age
          type: date
          jsonPath: ".metadata.creationTimestamp"
      selectableFields:
        - jsonPath: ".spec.dataset"
      subresources:
        status: {}
      schema:
        openAPIV3Schema:
          description: Loads files of a dataset into the cache.
          type: object
          required:
            - spec
          properties:
            apiVersion:
              description: larder.dev/v1alpha1.
              type: string
            kind:
              description: DataLoad.
              type: string
            metadata:
              type: object
            spec:
              description: The files, nodes and schedule of the operation.
              type: object
              required:
                - dataset
              properties:
                dataset:
                  description: "Name of the Dataset, in the same namespace. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                  type: string
                  maxLength: 63
                  pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                  x-kubernetes-validations:
                    - rule: "self == oldSelf"
                      message: the dataset cannot be changed; create another DataLoad
                paths:
                  description: "Glob patterns of paths in the dataset. Without paths or list, all files are selected. Each is a pattern of paths like logs/*.txt or **/*.{jpg,png}."
                  type: array
                  maxItems: 256
                  items:
                    type: string
                    maxLength: 4095
                    pattern: "^(/|/?[^/]+(/[^/]+)*/?)$"
                  x-kubernetes-list-type: atomic
                list:
                  description: Literal paths of files or directories, as an alternative to glob patterns.
                  type: array
                  maxItems: 4096
                  items:
                    type: string
                  x-kubernetes-list-type: atomic
                nodeSelector:
                  description: Labels of nodes that each process every file. By default a load runs on the data's owners, an eviction on all nodes.
                  type: object
                  additionalProperties:
                    type: string
                schedule:
                  description: "Cron schedule in UTC, like \"0 3 * * *\" (default: run once, now)."
                  type: string
                suspend:
                  description: Start no new runs. A run in progress continues.
                  type: boolean
                  default: false
                backoffLimit:
                  description: Number of retries after a failure, with increasing backoff.
                  type: integer
                  format: int64
                  minimum: 0
                  maximum: 100
                  default: 6
                ttlAfterFinished:
                  description: "How long to keep this object after it completes or fails (default: until deleted). It is a duration like 30s, 10m or 1h30m."
                  type: string
                  pattern: "^(0|([0-9]+(ms|s|m|h|d))+)$"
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
                sync:
                  description: Sync the Dataset before each run, so that new objects are loaded too. A failed sync does not stop the run.
                  type: boolean
              x-kubernetes-validations:
                - rule: "!has(self.paths) || !has(self.list)"
                  message: give paths or list, not both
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
                  description: "Conditions, for kubectl wait. Complete: all selected files are cached; Failed: it failed and will not be retried; Reconciling: it is in progress; Stalled: the same as Failed, for tools that use kstatus."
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
                startTime:
                  description: When the last run started.
                  type: string
                  format: date-time
                completionTime:
                  description: When the last run completed or failed.
                  type: string
                  format: date-time
                nextScheduleTime:
                  description: When the next run starts.
                  type: string
                  format: date-time
                run:
                  description: Identifier of the last run.
                  type: string
                attempts:
                  description: Number of attempts in this run.
                  type: integer
                  format: int64
                objects:
                  description: Number of selected objects.
                  type: integer
                  format: int64
                objectsDone:
                  description: Number of finished objects.
                  type: integer
                  format: int64
                objectsFailed:
                  description: Number of failed objects.
                  type: integer
                  format: int64
                percent:
                  description: Progress in percent; never decreases.
                  type: integer
                  format: int64
                failures:
                  description: The first objects that failed.
                  type: array
                  maxItems: 256
                  items:
                    type: object
                    properties:
                      node:
                        description: The node that tried.
                        type: string
                      path:
                        description: Path in the dataset.
                        type: string
                      key:
                        description: Key in the store.
                        type: string
                      httpStatus:
                        description: HTTP status from the store.
                        type: integer
                        format: int64
                      message:
                        description: What went wrong.
                        type: string
                  x-kubernetes-list-type: atomic
                bytes:
                  description: Size of the selected files in bytes.
                  type: integer
                  format: int64
                bytesDone:
                  description: Bytes cached so far.
                  type: integer
                  format: int64
                bytesPerSecond:
                  description: Current download rate.
                  type: integer
                  format: int64
                remaining:
                  description: Estimated time remaining, like 3m20s.
                  type: string
  names:
    kind: DataLoad
    listKind: DataLoadList
    plural: dataloads
    singular: dataload
    shortNames:
      - dload
    categories:
      - larder
