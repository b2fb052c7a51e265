/*
 * identity - cloud credentials for a service account: the API server issues a token of the account, which is exchanged
 * at AWS, Google Cloud or Azure as the account's annotations say. It blocks, for some seconds at most.
 */
#ifndef OPERATOR_SHIM_IDENTITY_H
#define OPERATOR_SHIM_IDENTITY_H

#include "common/base/hash.h"
#include "common/dataset/dataset.h"
#include "common/kube/kube.h"

/* What is remembered of the keys that were had last; all zero: there are none. */
struct identity {
	struct hash256 role;    /* of its name and the account's uid */
	int64_t renew_ns;       /* since 1970: half of their life is over */
	int64_t overdue_ns;     /* three quarters are */
	unsigned kinds, failed; /* clouds with credentials, and without; bits as in the request */
};

struct identity_request {
	struct kube *kube;
	const char *namespace_, *name; /* of the credential */
	const char *region;            /* for AWS */
	unsigned kinds;                /* of the sources that use it, as bits 1 << kind */
	int64_t *
		retry_ns; /* by kind, shared by all accounts: until then a token service that did not answer is left alone */
};

/* Looks at the account that the credential @name stands for (dataset_account_of()), and gets new keys if they are due or the role
 * is another. 0 with *ret owned by the caller, or NULL: the former stay. With words into @err, which is not NULL:
 * those of kube_ask(), -EPERM (the account names no role), -EKEYREJECTED (STS refuses), -EHOSTUNREACH (it
 * gives no answer that can be read), -ENOMEM; -EAGAIN (it is left alone for now). If only some clouds fail, *ret may be set
 * beside the error, with the credentials of the others. */
MUST_CHECK int identity_renew(struct identity *id, const struct identity_request *request,
			      struct secret **ret, struct err *err);

#endif
