/*
 * What the claims of each tenant hold together, and the limits of that. An account is the sum of the Usage records that name it.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/private.h"

static struct key key_of_account(const struct txn *t, const char *tenant)
{
	return key_with_path(key_table(t, TABLE_ACCOUNT), tenant);
}

NsAccount *account_get(struct txn *t, const char *tenant)
{
	NsAccount *a = txn_get(t, key_of_account(t, tenant), NS_TYPE(account));

	if (!a)
		a = txn_new(t, NS_TYPE(account));
	a->tenant = ns_text(tenant);
	return a;
}

static void account_save(struct txn *t, const NsAccount *a)
{
	if (a->bytes || a->files || a->bytes_max || a->files_max)
		txn_put(t, key_of_account(t, a->tenant), &a->base);
	else
		txn_delete(t, key_of_account(t, a->tenant));
}

static struct txn_charge *charge_of(struct txn *t, const char *tenant)
{
	struct txn_charge *c = t->charges;

	while (c && strcmp(c->tenant, tenant) != 0)
		c = c->next;
	if (c)
		return c;
	c = txn_alloc(t, sizeof *c);
	*c = (struct txn_charge){.next = t->charges, .tenant = tenant};
	return t->charges = c;
}

void account_add(struct txn *t, const char *tenant, uint64_t bytes, uint64_t files)
{
	NsAccount *a = account_get(t, tenant);
	struct txn_charge *c = charge_of(t, tenant);

	a->bytes += bytes;
	a->files += files;
	account_save(t, a);
	c->bytes = (int64_t)((uint64_t)c->bytes + bytes);
	c->files += (int64_t)files;
}

/* What a holder or the store has acknowledged already is never refused. Nodes check writes before they take them. */
void accounts_admit(struct txn *t)
{
	Larder__Ns__Request__Op op = t->q->op;

	if ((op != NS_OP(CREATE) && op != NS_OP(LINK) && op != NS_OP(RENAME)) || t->q->n_changes ||
	    t->delegation)
		return;
	for (const struct txn_charge *c = t->charges; c; c = c->next) {
		const NsAccount *a = account_get(t, c->tenant);

		txn_require(t, c->bytes <= 0 || !a->bytes_max || a->bytes <= a->bytes_max, -ENOSPC);
		txn_require(t, c->files <= 0 || !a->files_max || a->files <= a->files_max, -ENOSPC);
	}
}

static NsAccount *set_limits(struct txn *t, const char *tenant, uint64_t bytes_max, uint64_t files_max)
{
	NsAccount *a = account_get(t, tenant);

	if (a->bytes_max == bytes_max && a->files_max == files_max)
		return a;
	t->reply.stale = true;
	a->bytes_max = bytes_max;
	a->files_max = files_max;
	if (t->kv)
		account_save(t, a);
	return a;
}

/* In a query it changes nothing, and `stale` says whether it would. */
void ns_op_set_accounts(struct txn *t)
{
	NsAccount *const *given = t->q->accounts;
	size_t count = t->q->n_accounts, at = 0;
	struct scan s = scan_table(t, TABLE_ACCOUNT);

	txn_require(t, count <= NS_ACCOUNTS_MAX, -E2BIG);
	t->reply.accounts = txn_alloc(t, (count + 1) * sizeof(NsAccount *));
	for (size_t i = 0; i < count; i++) {
		const NsAccount *a = given[i];

		txn_require(t,
			    strcmp(i ? given[i - 1]->tenant : "", a->tenant) < 0 &&
				    strlen(a->tenant) <= NS_NAME_MAX,
			    -EINVAL);
		t->reply.accounts[t->reply.n_accounts++] =
			set_limits(t, a->tenant, a->bytes_max, a->files_max);
	}
	while (scan_next(t, &s)) {
		const NsAccount *a = txn_decode(t, NS_TYPE(account), s.value);

		while (at < count && strcmp(given[at]->tenant, a->tenant) < 0)
			at++;
		if (at == count || strcmp(given[at]->tenant, a->tenant) != 0)
			(void)set_limits(t, a->tenant, 0, 0);
	}
}
