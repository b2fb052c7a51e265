/* Records of the state as messages. They are made whole or not at all: a message without a name would be a lie. */
#include <string.h>

#include "common/base/mem.h"
#include "metadata/master/internal.h"
#include "metadata/state/fields.h"

char *tell_text(struct slice text)
{
	return mem_strndup(text.len ? text.p : "", text.len);
}

bool tell_add(void *list, size_t *count, void *item)
{
	void **items = *(void ***)list;

	if (!item)
		return false;
	if ((*count & (*count - 1)) == 0) { /* 0, 1, 2, 4...: it is full */
		items = mem_resize(items, *count ? 2 * *count : 1, sizeof *items);
		if (!items)
			return false;
		*(void ***)list = items;
	}
	items[(*count)++] = item;
	return true;
}

/* @m, or NULL and @m is freed. */
static void *whole(ProtobufCMessage *m, bool good)
{
	if (good)
		return m;
	protobuf_c_message_free_unpacked(m, NULL);
	return NULL;
}

static void *unpack(const ProtobufCMessageDescriptor *type, struct slice bytes)
{
	return protobuf_c_message_unpack(type, NULL, bytes.len, bytes.len ? bytes.p : (const uint8_t *)"");
}

Larder__V1__KeptVersion *tell_version(const struct state_view *v, const struct record *version)
{
	struct record note = {.kind = RECORD_NOTE, .name = version->name, .number = version->number};
	Larder__V1__KeptVersion *m = mem_alloc(sizeof *m);

	if (!m)
		return NULL;
	larder__v1__kept_version__init(m);
	m->version = version->number;
	m->config = version->version.config;
	m->committed_ns = (int64_t)version->version.committed_ns;
	m->replaced_ns = (int64_t)version->version.replaced_ns;
	m->root.data = mem_dup(version->version.root.bytes, HASH256_BYTES);
	m->root.len = m->root.data ? HASH256_BYTES : 0;
	if (!query_get(v, &note))
		return whole(&m->base, m->root.len > 0);
	m->note.data = mem_dup(note.note.chunk.bytes, HASH256_BYTES);
	m->note.len = m->note.data ? HASH256_BYTES : 0;
	return whole(&m->base, m->root.len > 0 && m->note.len > 0);
}

/* Version @number if it is kept. False: out of memory. */
static bool add_version(const struct state_view *v, struct slice dataset, uint64_t number,
			Larder__V1__KeptVersion **ret)
{
	struct record r = {.kind = RECORD_VERSION, .name = dataset, .number = number};

	if (!number || !query_get(v, &r))
		return true;
	*ret = tell_version(v, &r);
	return *ret != NULL;
}

Larder__V1__Tag *tell_tag(const struct state_view *v, const struct record *tag)
{
	struct record version = {.kind = RECORD_VERSION, .name = tag->name, .number = tag->number};
	Larder__V1__Tag *m = mem_alloc(sizeof *m);

	if (!m)
		return NULL;
	larder__v1__tag__init(m);
	m->version = tag->number;
	m->created_ns = (int64_t)tag->tag.created_ns;
	m->expires_ns = (int64_t)tag->tag.end_ns;
	m->config = query_get(v, &version) ? version.version.config : 0;
	m->name = tell_text(tag->second);
	m->guest = tell_text(query_tag_guest(v, tag));
	return whole(&m->base, m->name && m->guest);
}

/* Also resolves the tag that the spec names. False: out of memory. */
static bool add_tags(const struct state_view *v, struct slice dataset, Larder__V1__KeptDataset *m)
{
	struct record r = {.kind = RECORD_TAG, .name = dataset};

	m->spec->tagged_version = 0;
	for (bool first = true; query_next(v, RECORD_NAME, first, &r); first = false) {
		Larder__V1__Tag *tag = tell_tag(v, &r);
		if (!tell_add(&m->tags, &m->n_tags, tag)) {
			larder__v1__tag__free_unpacked(tag, NULL);
			return false;
		}
		if (strcmp(tag->name, m->spec->version) == 0)
			m->spec->tagged_version = tag->version;
	}
	return true;
}

Larder__V1__KeptDataset *tell_dataset(const struct state_view *v, const struct record *dataset)
{
	Larder__V1__KeptDataset *m = mem_alloc(sizeof *m);
	struct record head = {.kind = RECORD_HEAD, .name = dataset->name};

	if (!m)
		return NULL;
	larder__v1__kept_dataset__init(m);
	m->id = dataset->dataset.id;
	m->name = tell_text(dataset->name);
	m->spec = unpack(&larder__v1__dataset__descriptor, dataset->dataset.spec);
	struct record writable = {.kind = RECORD_WRITABLE, .name = dataset->name};
	if (m->spec && m->spec->write && query_get(v, &writable))
		m->spec->write->namespace_id = writable.writable.namespace_id;
	uint64_t newest = query_get(v, &head) ? head.head.version : 0;
	bool good = m->name && m->spec && add_tags(v, dataset->name, m) &&
		    add_version(v, dataset->name, newest, &m->newest) &&
		    add_version(v, dataset->name, MAX(dataset->dataset.version, m->spec->tagged_version),
				&m->shown);
	if (good && !m->shown)
		good = add_version(v, dataset->name, newest, &m->shown);
	return whole(&m->base, good);
}

Larder__V1__ClusterNode *tell_node(const struct service *s, const struct record *member)
{
	Larder__V1__ClusterNode *m = mem_alloc(sizeof *m);
	struct heard h;

	if (!m)
		return NULL;
	larder__v1__cluster_node__init(m);
	m->id = member->member.id;
	m->incarnation = member->member.incarnation;
	m->live = member->member.live != 0;
	m->capacity_bytes = member->member.capacity_bytes;
	if (s->leads && roster_get(s->roster, member->name, &h) && h.incarnation == m->incarnation) {
		m->heard_ns = h.wall_ns;
		m->used_bytes = h.used_bytes;
		m->stopped_for_ns = h.has_left && !m->live ? MAX(loop_now_ns(s->c.loop) - h.at_ns, 1) : 0;
	}
	m->name = tell_text(member->name);
	m->info = unpack(&larder__v1__node_info__descriptor, member->member.info);
	return whole(&m->base, m->name && m->info);
}

Larder__V1__ClusterJob *tell_job(const struct service *s, const struct record *job)
{
	Larder__V1__ClusterJob *m = mem_alloc(sizeof *m);

	if (!m)
		return NULL;
	larder__v1__cluster_job__init(m);
	m->job = job->number;
	m->state = (Larder__V1__JobProgress__State)job->job.phase; /* the same numbers */
	m->began_ns = (int64_t)job->job.began_ns;
	m->ended_ns = (int64_t)job->job.ended_ns;
	m->dataset = tell_text(job->name);
	m->spec = unpack(&larder__v1__job_spec__descriptor, job->job.spec);
	if (job->job.report.len)
		m->result = unpack(&larder__v1__job_progress__descriptor, job->job.report);
	else if (s->leads && job->job.phase == JOB_RUNS)
		m->result = tally_sum(s->tally, job->number, job->job.kind == JOB_EVICT, &m->nodes);
	return whole(&m->base, m->dataset && m->spec && (m->result || !job->job.report.len));
}

Larder__V1__Schedule *tell_schedule(const struct record *schedule)
{
	Larder__V1__Schedule *m = mem_alloc(sizeof *m);

	if (!m)
		return NULL;
	larder__v1__schedule__init(m);
	m->every_ns = (int64_t)schedule->schedule.every_ns;
	m->next_ns = (int64_t)schedule->schedule.next_ns;
	m->job = schedule->schedule.job;
	m->name = tell_text(schedule->second);
	m->spec = unpack(&larder__v1__job_spec__descriptor, schedule->schedule.spec);
	return whole(&m->base, m->name && m->spec);
}

/* ---- quotas ---- */

static Larder__V1__Quota *tell_quota(const struct state_view *v, const struct record *quota)
{
	Larder__V1__Quota *m = mem_alloc(sizeof *m);
	struct record owner = {.kind = RECORD_OWNER};
	bool good = true;

	if (!m)
		return NULL;
	larder__v1__quota__init(m);
	m->floor_bytes = quota->quota.floor_bytes;
	m->limit_bytes = quota->quota.limit_bytes;
	m->name = tell_text(quota->name);
	for (bool first = true; good && query_next(v, RECORD_ALL, first, &owner); first = false) {
		if (owner.owner.quota.len != quota->name.len ||
		    memcmp(owner.owner.quota.p, quota->name.p, quota->name.len) != 0)
			continue;
		char *name = tell_text(owner.name);
		good = tell_add(&m->namespaces, &m->n_namespaces, name);
		if (!good)
			(void)mem_free(name);
	}
	return whole(&m->base, good && m->name);
}

Larder__V1__Quotas *tell_quotas(const struct state_view *v)
{
	Larder__V1__Quotas *m = mem_alloc(sizeof *m);
	struct record all = {.kind = RECORD_QUOTAS}, quota = {.kind = RECORD_QUOTA};
	bool good = true;

	if (!m)
		return NULL;
	larder__v1__quotas__init(m);
	if (query_get(v, &all))
		m->generation = all.quotas.generation;
	for (bool first = true; good && query_next(v, RECORD_ALL, first, &quota); first = false) {
		Larder__V1__Quota *one = tell_quota(v, &quota);
		good = tell_add(&m->quotas, &m->n_quotas, one);
		if (!good && one)
			larder__v1__quota__free_unpacked(one, NULL);
	}
	return whole(&m->base, good);
}

/* Appends the texts of @list to those at @texts. False: out of memory. */
static bool add_texts(struct slice list, char ***texts, size_t *count)
{
	for (struct slice one; list_next(&list, &one);) {
		char *text = tell_text(one);
		if (!tell_add(texts, count, text)) {
			(void)mem_free(text);
			return false;
		}
	}
	return true;
}

Larder__V1__Grant *tell_grant(const struct record *grant)
{
	Larder__V1__Grant *m = mem_alloc(sizeof *m);

	if (!m)
		return NULL;
	larder__v1__grant__init(m);
	m->generation = grant->grant.generation;
	m->namespace_ = tell_text(grant->name);
	m->name = tell_text(grant->second);
	m->dataset = tell_text(grant->grant.dataset);
	bool good = m->namespace_ && m->name && m->dataset && add_texts(grant->grant.to, &m->to, &m->n_to);
	m->write = m->n_to && strcmp(m->to[m->n_to - 1], GRANT_WRITE) == 0;
	if (m->write)
		(void)mem_free(m->to[--m->n_to]);
	return whole(&m->base, good);
}

Larder__V1__Revoked *tell_revoked(const struct state_view *v)
{
	Larder__V1__Revoked *m = mem_alloc(sizeof *m);
	struct record all = {.kind = RECORD_REVOKED};

	if (!m)
		return NULL;
	larder__v1__revoked__init(m);
	if (!query_get(v, &all))
		return m;
	m->generation = all.revoked.generation;
	return whole(&m->base, add_texts(all.revoked.holders, &m->holders, &m->n_holders));
}
