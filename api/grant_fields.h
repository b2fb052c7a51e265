/*
 * grant_fields - the one table of what may stand in a DatasetGrant; its columns are those of api/dataset_fields.h.
 */
#ifndef API_GRANT_FIELDS_H
#define API_GRANT_FIELDS_H

#define GRANT_FIELDS(X)                                                                                                        \
	X(GR_SPEC, "spec", MAP, NULL, 0, 0, NULL, NEEDED, "The dataset to share, and who may read it.")                        \
	X(GR_DATASET, "spec.dataset", TEXT, NULL, 0, 0, "label", NEEDED,                                                       \
	  "Name of the Dataset, in the same namespace.")                                                                       \
	X(GR_TO, "spec.to", MAPS, NULL, 1, 256, "namespace", NEEDED,                                                           \
	  "Namespaces that may read the dataset.")                                                                             \
	X(GR_NAMESPACE, "spec.to[].namespace", TEXT, NULL, 0, 0, "label", NEEDED, "Name of the namespace.")                    \
	X(GR_SERVICE_ACCOUNTS, "spec.to[].serviceAccounts", TEXTS, NULL, 0, 256, "subdomain", ACTED,                           \
	  "Allow only pods of these service accounts (default: all).")                                                         \
	X(GR_ACCESS, "spec.access", ENUM, NULL, 0, 1, "ReadOnly|ReadWrite", ACTED,                                             \
	  "Whether they may also write, if the dataset is writable (default: ReadOnly).")                                      \
	X(GR_SCOPE, "spec.scope", ENUM, NULL, 0, 1, "Dataset|Claims", ACTED,                                                   \
	  "Dataset opens all files. Claims opens only the directories that a StorageClass has provisioned for "                \
	  "each namespace's own claims, and creates no claim. The default is Claims once such a class has named the Dataset.") \
	X(GR_VOLUME, "spec.volume", MAP, NULL, 0, 0, NULL, ACTED, "The volume in those namespaces.")                           \
	X(GR_CREATE, "spec.volume.create", BOOL, "true", 0, 1, NULL, ACTED,                                                    \
	  "Create a claim in each namespace that has the label larder.dev/accept-claims.")                                     \
	X(GR_VOLUME_NAME, "spec.volume.name", TEXT, NULL, 0, 0, "subdomain", ACTED,                                            \
	  "Name of the claims (default: the dataset's name).")

#endif
