/*
 * reasons - the messages of conflicts and of changes that cannot go ahead.
 *
 * Formats 2 and 3 store the text, so its wording is fixed for them. Later ones store a code, and only replies have the text.
 */
#ifndef COMMON_NAMESPACE_REASONS_H
#define COMMON_NAMESPACE_REASONS_H

#include "common/namespace/txn.h"

/* What a record stores. */
struct stored_reason {
	NsReason code;
	char *message;
};

/* For @reason about @path. Some reasons have a @detail; for the others it is "". */
struct stored_reason reason_to_store(struct txn *t, NsReason reason, const char *path, char *detail);

/* Puts the texts into the reply, once the records are saved. */
ns_op reasons_explain;

#endif
