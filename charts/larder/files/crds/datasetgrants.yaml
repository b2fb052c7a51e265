# Made by `make crds` from the tables in api/.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: datasetgrants.larder.dev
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
        - name: Ready
          type: string
          jsonPath: ".status.conditions[?(@.type==\"Ready\")].status"
        - name: Reason
          type: string
          jsonPath: ".status.conditions[?(@.type==\"Ready\")].reason"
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
          description: Allows other namespaces to read or write a dataset in this namespace.
          type: object
          required:
            - spec
          properties:
            apiVersion:
              description: larder.dev/v1alpha1.
              type: string
            kind:
              description: DatasetGrant.
              type: string
            metadata:
              type: object
            spec:
              description: The dataset to share, and who may read it.
              type: object
              required:
                - dataset
                - to
              properties:
                dataset:
                  description: "Name of the Dataset, in the same namespace. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                  type: string
                  maxLength: 63
                  pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                  x-kubernetes-validations:
                    - rule: "self == oldSelf"
                      message: the dataset cannot be changed; create another DatasetGrant
                to:
                  description: Namespaces that may read the dataset.
                  type: array
                  maxItems: 256
                  minItems: 1
                  items:
                    type: object
                    required:
                      - namespace
                    properties:
                      namespace:
                        description: "Name of the namespace. It is a DNS label: 1 to 63 of a-z, 0-9 and '-'."
                        type: string
                        maxLength: 63
                        pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                      serviceAccounts:
                        description: "Allow only pods of these service accounts (default: all). Each is a name: a-z, 0-9, '-' and '.'."
                        type: array
                        maxItems: 256
                        items:
                          type: string
                          maxLength: 253
                          pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$"
                        x-kubernetes-list-type: set
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - namespace
                access:
                  description: "Whether they may also write, if the dataset is writable (default: ReadOnly)."
                  type: string
                  enum:
                    - ReadOnly
                    - ReadWrite
                scope:
                  description: Dataset opens all files. Claims opens only the directories that a StorageClass has provisioned for each namespace's own claims, and creates no claim. The default is Claims once such a class has named the Dataset.
                  type: string
                  enum:
                    - Dataset
                    - Claims
                volume:
                  description: The volume in those namespaces.
                  type: object
                  properties:
                    create:
                      description: Create a claim in each namespace that has the label larder.dev/accept-claims.
                      type: boolean
                      default: true
                    name:
                      description: "Name of the claims (default: the dataset's name). It is a name: a-z, 0-9, '-' and '.'."
                      type: string
                      maxLength: 253
                      pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$"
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
                  description: "Conditions, for kubectl wait. Ready: the namespaces in spec.to may mount the dataset; InUse: pods in a revoked namespace still mount the dataset; ExposesClaims: it opens the claims of other namespaces; absent otherwise; Stalled: the spec is invalid."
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
  names:
    kind: DatasetGrant
    listKind: DatasetGrantList
    plural: datasetgrants
    singular: datasetgrant
    shortNames:
      - dgrant
    categories:
      - larder
