/*
 * The names, patterns and delays that the masters are to apply to this node's requests. Changing them here needs no new format.
 */
#include <errno.h>

#include "cache-node/write/client/private.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/dataset/write_patterns.h"
#include "common/namespace/policy.h"

enum { COMMIT_FILES, COMMIT_DIRECTORIES, SCOPES, LISTS };

/* Requests may refer to it as long as the volume lives, like to its spec. */
struct client_policy {
	struct client_policy *older;
	struct dataset_list lists[LISTS]; /* of the spec */
	struct glob_set *sets[LISTS];     /* owned */
	NsPolicy message;
	uint64_t id;
};

/* Returns the next older one. */
static struct client_policy *policy_free(struct client_policy *p)
{
	struct client_policy *older = p->older;

	for (size_t i = 0; i < LISTS; i++)
		(void)glob_set_free(p->sets[i]);
	(void)mem_free(p);
	return older;
}

void volume_free_policies(struct volume *v)
{
	for (struct client_policy *p = v->client->policy; p;)
		p = policy_free(p);
}

static struct client_policy *policy_new(const struct volume *v, const struct dataset_list lists[LISTS],
					bool has_default_names)
{
	struct client_policy *p = mem_calloc(1, sizeof *p);

	if (!p)
		return NULL;
	NsPolicy *m = &p->message;
	ProtobufCBinaryData *const fields[LISTS] = {&m->commit_files, &m->commit_directories, &m->scopes};
	*m = v->all->config.policy ? *v->all->config.policy : ns_builtin_policy;
	m->scopes_hash = ns_hash_of_scopes(lists[SCOPES].items, lists[SCOPES].count);
	if (!has_default_names)
		m->n_early_commit_suffixes = 0;
	for (size_t i = 0; i < LISTS; i++) {
		if (glob_set_new(lists[i].items, lists[i].count, &p->sets[i]) != 0)
			return policy_free(p);
		p->lists[i] = lists[i];
		*fields[i] = (ProtobufCBinaryData){p->sets[i]->len, p->sets[i]->bytes};
	}
	CLEANUP(mem_free) void *packed = mem_alloc(larder__ns__policy__get_packed_size(m));
	if (!packed)
		return policy_free(p);
	p->id = siphash24((const uint8_t[16]){0}, packed, larder__ns__policy__pack(m, packed)) | 1;
	return p;
}

static bool was_made_of(const struct client_policy *p, const struct dataset_list lists[LISTS])
{
	for (size_t i = 0; p && i < LISTS; i++)
		if (p->lists[i].items != lists[i].items || p->lists[i].count != lists[i].count)
			return false;
	return p != NULL;
}

void volume_add_policy(struct volume *v, NsRequest *q)
{
	const struct dataset *spec = volume_spec(v);
	bool has_defaults;
	const struct dataset_list lists[LISTS] = {write_patterns_commit_files(spec, &has_defaults),
						  spec->write.commit_directories, spec->write.scopes};

	LOCK_GUARD(&v->client->patterns.lock);
	struct client_policy *p = v->client->policy;
	if (!was_made_of(p, lists) && (p = policy_new(v, lists, has_defaults))) {
		p->older = v->client->policy;
		v->client->policy = p;
	}
	/* Without memory, it names a policy that the masters do not have, and fails. */
	q->policy_id = p ? p->id : 2;
	q->policy = p ? &p->message : NULL;
}
