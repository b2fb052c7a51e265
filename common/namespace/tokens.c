/*
 * A token is a record of the table of clients, and expires like those.
 */
#include "common/namespace/tokens.h"

#include <errno.h>

bool token_begin(struct txn *t)
{
	if (t->q->token && t->q->op == NS_OP(PROGRESS))
		txn_require(t, txn_get(t, key_id(t, TABLE_CLIENT, t->q->token), NS_TYPE(client)), -ECANCELED);
	if (!t->q->token || !t->kv || t->q->op == NS_OP(PROGRESS))
		return false;
	if (t->q->op == NS_OP(UNDO)) {
		txn_delete(t, key_id(t, TABLE_CLIENT, t->q->token));
		return false;
	}
	const NsClient *first = txn_get(t, key_id(t, TABLE_CLIENT, t->q->token), NS_TYPE(client));

	if (!first)
		return false;
	txn_require(t, first->fingerprint == t->q->fingerprint && first->reply && first->reply->inode,
		    -EBADE);
	t->reply = *first->reply;
	return true;
}

/* The lease on a replaced file is left out, because it belongs to the first sender. */
void token_end(struct txn *t)
{
	NsReply reply = {NS_INIT(reply), .inode = t->reply.inode, .path = t->reply.path,
			 .to_path = t->reply.to_path, .now_ns = t->reply.now_ns};
	const NsClient first = {NS_INIT(client), .time_ns = t->now, .reply = &reply,
				.fingerprint = t->q->fingerprint};

	if (t->q->token && t->q->op == NS_OP(RENAME))
		txn_put(t, key_id(t, TABLE_CLIENT, t->q->token), &first.base);
}
