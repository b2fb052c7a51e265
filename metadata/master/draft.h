/*
 * draft - requests that change the state, as commands. What may stand in a request is looked at here; whether it may be done, by
 * the state. Pure.
 */
#ifndef METADATA_MASTER_DRAFT_H
#define METADATA_MASTER_DRAFT_H

#include "api/larder/v1/master.pb-c.h"
#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/name.h"
#include "metadata/state/command.h"

/* Who has opened a session, as its name begins: the start of a hash of role and name, for those may be too long. */
struct draft_owner {
	char text[16];
};

/* The same for all certificates of one role and name. */
struct draft_owner draft_owner_of(const struct tls_name *who);

struct draft {
	const void *request;      /* a message of the function's type; borrowed, also by .c */
	struct slice caller;      /* the name in the certificate of who asks: the same */
	struct draft_owner owner; /* of who asks */
	struct command c;         /* what comes out */
	uint8_t *first, *second;  /* what it points to besides */
};

/* Each makes d->c of its request. 0, or a negative code with words. */
typedef int draft_maker(struct draft *d, struct err *err);
draft_maker draft_open_session, draft_put_dataset, draft_move_dataset, draft_delete_dataset, draft_put_quotas,
	draft_take_lease, draft_renew_lease, draft_drop_lease, draft_begin_build, draft_end_build,
	draft_move_head, draft_note_version, draft_pin_version, draft_unpin_version, draft_drop_version,
	draft_register, draft_leave, draft_remove_node, draft_add_job, draft_end_job, draft_put_schedule,
	draft_delete_schedule, draft_put_grant, draft_delete_grant, draft_revoke, draft_put_tag,
	draft_delete_tag;

/* Whether @name is "namespace/name" of two labels: 0, and *ret borrows it; -EINVAL with words. */
MUST_CHECK int draft_dataset_name(const char *name, struct slice *ret, struct err *err);

/* The command as an entry, which is handed to the caller (mem_free()). 0; -EINVAL, -EFBIG, -ENOMEM with words. */
MUST_CHECK int draft_entry(const struct draft *d, uint8_t **ret, size_t *ret_len, struct err *err);

/* Frees what a draft took, also after a failure. */
void draft_done(struct draft *d);

#endif
