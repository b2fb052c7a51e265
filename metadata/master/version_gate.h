/*
 * version_gate - refuses a Dataset that a live node cannot serve, and a node that cannot serve an existing Dataset.
 *
 * The leader checks before it proposes, so a spec and a registration that arrive within one commit can both pass.
 */
#ifndef METADATA_MASTER_VERSION_GATE_H
#define METADATA_MASTER_VERSION_GATE_H

#include <errno.h>

#include "metadata/master/internal.h"

/* For struct method.admits of PutDataset and RegisterNode. 0, -ERR_UNSUPPORTED with a message, or -ENOMEM. */
int version_gate_dataset(const struct ask *a, struct err *err);
int version_gate_node(const struct ask *a, struct err *err);
int version_gate_head(const struct ask *a, struct err *err);

#endif
