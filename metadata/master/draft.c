#include "metadata/master/draft.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/dataset.h"
#include "common/dataset/writable.h"
#include "common/dataset/write_patterns.h"
#include "common/namespace/id.h"
#include "metadata/node/member.h"
#include "metadata/state/fields.h"

/* ---- what many have ---- */

static void take_id(const Larder__V1__RequestId *id, struct command *c)
{
	if (!id)
		return;
	c->client = id->session;
	c->number = id->number;
}

int draft_dataset_name(const char *name, struct slice *ret, struct err *err)
{
	char copy[DATASET_FULL_MAX];

	(void)snprintf(copy, sizeof copy, "%s", name);
	char *slash = strchr(copy, '/');
	if (slash)
		*slash = 0;
	if (!slash || strlen(name) >= sizeof copy || !dataset_label_valid(copy) ||
	    !dataset_label_valid(slash + 1))
		return err_set(
			err, -EINVAL,
			"\"%.140s\" is not a valid dataset name; use NAMESPACE/NAME, in lower-case letters, digits and \"-\"",
			name);
	*ret = slice_of(name);
	return 0;
}

static int take_span(int64_t ns, uint64_t *ret, struct err *err)
{
	if (ns < 0)
		return err_set(err, -EINVAL, "the TTL must not be negative");
	*ret = (uint64_t)ns;
	return 0;
}

/* @m as bytes, kept in *ret_memory. */
static int pack(const ProtobufCMessage *m, uint8_t **ret_memory, struct slice *ret, struct err *err)
{
	size_t len = protobuf_c_message_get_packed_size(m);

	*ret_memory = mem_alloc(len ? len : 1);
	if (!*ret_memory)
		return err_set(err, -ENOMEM, "out of memory");
	*ret = (struct slice){*ret_memory, protobuf_c_message_pack(m, *ret_memory)};
	return 0;
}

/* ---- sessions ---- */

struct draft_owner draft_owner_of(const struct tls_name *who)
{
	char holder[TLS_HOLDER_MAX], hex[HASH256_HEX];
	struct draft_owner owner;

	tls_holder_format(who, holder);
	const struct hash256 hash = hash256_of(holder, strlen(holder));
	hash256_hex(&hash, hex);
	memcpy(owner.text, hex, sizeof owner.text);
	return owner;
}

int draft_open_session(struct draft *d, struct err *err)
{
	const Larder__V1__OpenSessionRequest *q = d->request;
	const struct slice given = q->name[0] ? slice_of(q->name) : d->caller;
	size_t len = MIN(sizeof d->owner.text + given.len, (size_t)STATE_NAME_MAX);

	d->first = mem_alloc(len);
	if (!d->first)
		return err_set(err, -ENOMEM, "out of memory");
	memcpy(d->first, d->owner.text, sizeof d->owner.text);
	memcpy(d->first + sizeof d->owner.text, given.p, len - sizeof d->owner.text);
	d->c.kind = COMMAND_CLIENT_OPEN;
	d->c.client_open.name = (struct slice){d->first, len};
	return 0;
}

/* ---- datasets ---- */

static int draft_spec(struct draft *d, const Larder__V1__RequestId *id, const Larder__V1__Dataset *dataset,
		      struct err *err)
{
	CLEANUP(dataset_free) struct dataset *spec = NULL;

	if (!dataset)
		return err_set(err, -EINVAL, "the request has no dataset");
	int r = dataset_from_message(dataset, &spec, err);
	if (r || (r = dataset_check_pattern_limits(spec, err)) != 0)
		return r;
	d->second = mem_calloc(1, DATASET_FULL_MAX);
	if (!d->second)
		return err_set(err, -ENOMEM, "out of memory");
	dataset_full_name(spec, (char *)d->second);
	take_id(id, &d->c);
	d->c.kind = COMMAND_DATASET_PUT;
	if (spec->write.enabled) {
		d->c.kind = COMMAND_WRITABLE_PUT;
		d->c.dataset_put.random = member_draw() | DATA_GROUPS_MAX;
		d->c.dataset_put.location = dataset_write_location(spec);
	}
	d->c.dataset_put.dataset = slice_of((const char *)d->second);
	d->c.dataset_put.generation = spec->generation;
	d->c.dataset_put.version =
		spec->version_tag[0] ? 0 : spec->version; /* a tag retains its version itself */
	d->c.dataset_put.keep_versions = spec->retention.versions;
	d->c.dataset_put.keep_ns = (uint64_t)spec->retention.age_ns;
	d->c.dataset_put.quota_bytes = spec->cache.quota_bytes;
	d->c.dataset_put.floor_bytes = spec->cache.floor_bytes;
	return pack(&dataset->base, &d->first, &d->c.dataset_put.spec, err);
}

int draft_put_dataset(struct draft *d, struct err *err)
{
	const Larder__V1__PutDatasetRequest *q = d->request;

	return draft_spec(d, q->id, q->dataset, err);
}

int draft_move_dataset(struct draft *d, struct err *err)
{
	const Larder__V1__MoveDatasetRequest *q = d->request;
	int r = draft_spec(d, q->id, q->to, err);

	if (r)
		return r;
	if (d->c.kind != COMMAND_WRITABLE_PUT)
		return err_set(err, -EINVAL, "only a writable dataset can be moved");
	d->c.kind = COMMAND_WRITABLE_MOVE;
	return draft_dataset_name(q->from, &d->c.dataset_put.from, err);
}

int draft_delete_dataset(struct draft *d, struct err *err)
{
	const Larder__V1__DeleteDatasetRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_DATASET_DELETE;
	return draft_dataset_name(q->dataset, &d->c.dataset.dataset, err);
}

/* ---- quotas ---- */

struct named_quota {
	const char *namespace_;
	const struct quota *quota;
};

static int by_name(const void *a, const void *b)
{
	const struct quota *const *x = a, *const *y = b;

	return strcmp((*x)->name, (*y)->name);
}

static int by_namespace(const void *a, const void *b)
{
	const struct named_quota *x = a, *y = b;

	return strcmp(x->namespace_, y->namespace_);
}

/* The rows of the quotas and of their namespaces, sorted as the state wants them. */
static int quota_rows(struct quota **quotas, size_t count, struct draft *d)
{
	size_t owners = 0, at = 0, len = 0, most = 1;

	for (size_t i = 0; i < count; i++) {
		owners += quotas[i]->namespaces.count;
		most += (strlen(quotas[i]->name) + DATASET_LABEL_MAX + 4 * VARINT_MAX) *
			(quotas[i]->namespaces.count + 1);
	}
	CLEANUP(mem_free) void *memory = mem_calloc(owners + 1, sizeof(struct named_quota));
	struct named_quota *list = memory;
	d->first = mem_alloc(most);
	d->second = mem_alloc(most);
	if (!list || !d->first || !d->second)
		return -ENOMEM;
	qsort(quotas, count, sizeof *quotas, by_name);
	for (size_t i = 0; i < count; i++) {
		const struct quota_row row = {slice_of(quotas[i]->name), quotas[i]->floor_bytes,
					      quotas[i]->limit_bytes};
		len = quota_row_add(&row, d->first, len);
		for (size_t j = 0; j < quotas[i]->namespaces.count; j++)
			list[at++] = (struct named_quota){quotas[i]->namespaces.items[j], quotas[i]};
	}
	d->c.quotas_put.quotas = (struct slice){d->first, len};
	qsort(list, owners, sizeof *list, by_namespace);
	len = 0;
	for (size_t i = 0; i < owners; i++) {
		const struct owner_row row = {slice_of(list[i].namespace_), slice_of(list[i].quota->name)};
		len = owner_row_add(&row, d->second, len);
	}
	d->c.quotas_put.owners = (struct slice){d->second, len};
	return 0;
}

int draft_put_quotas(struct draft *d, struct err *err)
{
	const Larder__V1__PutQuotasRequest *q = d->request;
	struct quota *quotas[QUOTAS_MAX];
	size_t count = 0;

	if (!q->quotas)
		return err_set(err, -EINVAL, "the request has no quotas");
	int r = quotas_from_message(q->quotas, quotas, &count, err);
	if (r)
		return r;
	take_id(q->id, &d->c);
	d->c.kind = COMMAND_QUOTAS_PUT;
	d->c.quotas_put.generation = q->quotas->generation;
	r = quota_rows(quotas, count, d);
	for (size_t i = 0; i < count; i++)
		(void)quota_free(quotas[i]);
	return r ? err_set(err, r, "%s", err_text(r)) : 0;
}

/* ---- grants ---- */

static int check_grant_name(const char *namespace_, const char *name, struct err *err)
{
	if (dataset_label_valid(namespace_) && dataset_subdomain_valid(name))
		return 0;
	return err_set(
		err, -EINVAL,
		"\"%.64s/%.200s\" is not a valid grant name; its namespace must be a DNS label, its name a DNS subdomain",
		namespace_, name);
}

static bool is_grantee(const char *to)
{
	char namespace_[DATASET_LABEL_MAX + 1];

	to = text_after(to, GRANTEE_CLAIMS) ? text_after(to, GRANTEE_CLAIMS) : to;
	size_t len = strcspn(to, "/");
	(void)snprintf(namespace_, sizeof namespace_, "%.*s", (int)len, to);
	return len <= DATASET_LABEL_MAX && dataset_label_valid(namespace_) &&
	       (!to[len] || dataset_subdomain_valid(to + len + 1));
}

static int take_grantees(const Larder__V1__Grant *g, struct draft *d, struct err *err)
{
	size_t room = sizeof GRANT_WRITE + VARINT_MAX, len = 0;

	for (size_t i = 0; i < g->n_to; i++) {
		if (!is_grantee(g->to[i]))
			return err_set(
				err, -EINVAL,
				"a grant is to NAMESPACE or NAMESPACE/SERVICEACCOUNT, not to \"%.320s\"",
				g->to[i]);
		room += strlen(g->to[i]) + VARINT_MAX;
	}
	d->first = mem_alloc(room);
	if (!d->first)
		return err_set(err, -ENOMEM, "out of memory");
	for (size_t i = 0; i < g->n_to; i++)
		len = list_add(d->first, len, slice_of(g->to[i]));
	if (g->write)
		len = list_add(d->first, len, slice_of(GRANT_WRITE));
	d->c.grant_put.to = (struct slice){d->first, len};
	return 0;
}

int draft_put_grant(struct draft *d, struct err *err)
{
	const Larder__V1__PutGrantRequest *q = d->request;
	const Larder__V1__Grant *g = q->grant;

	if (!g || !dataset_label_valid(g->dataset))
		return err_set(err, -EINVAL,
			       "the request has no grant, or the grant names no dataset in its namespace");
	take_id(q->id, &d->c);
	d->c.kind = COMMAND_GRANT_PUT;
	d->c.grant_put.namespace_ = slice_of(g->namespace_);
	d->c.grant_put.name = slice_of(g->name);
	d->c.grant_put.generation = g->generation;
	d->c.grant_put.dataset = slice_of(g->dataset);
	int r = check_grant_name(g->namespace_, g->name, err);
	return r ? r : take_grantees(g, d, err);
}

int draft_delete_grant(struct draft *d, struct err *err)
{
	const Larder__V1__DeleteGrantRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_GRANT_DELETE;
	d->c.grant.namespace_ = slice_of(q->namespace_);
	d->c.grant.name = slice_of(q->name);
	return check_grant_name(q->namespace_, q->name, err);
}

/* ---- certificates ---- */

int draft_revoke(struct draft *d, struct err *err)
{
	const Larder__V1__RevokeRequest *q = d->request;
	struct tls_name who;

	if (tls_holder_parse(q->holder, &who) != 0)
		return err_set(
			err, -EINVAL,
			"\"%.140s\" is not a certificate identity; use ROLE/NAME, with master, node, operator or client as ROLE",
			q->holder);
	if (who.role == TLS_OPERATOR && slice_equal(slice_of(who.name), d->caller))
		return err_set(
			err, -EINVAL,
			"you cannot revoke yourself; use another operator's certificate (larder-master ca issue)");
	take_id(q->id, &d->c);
	d->c.kind = q->readmit ? COMMAND_READMIT : COMMAND_REVOKE;
	d->c.revoke.holder = slice_of(q->holder);
	return 0;
}

/* ---- leases and builds ---- */

int draft_take_lease(struct draft *d, struct err *err)
{
	const Larder__V1__TakeLeaseRequest *q = d->request;
	int r = take_span(q->ttl_ns, &d->c.lease_take.ttl_ns, err);

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_LEASE_TAKE;
	d->c.lease_take.holder = d->caller;
	return r ? r : draft_dataset_name(q->dataset, &d->c.lease_take.dataset, err);
}

int draft_renew_lease(struct draft *d, struct err *err)
{
	const Larder__V1__RenewLeaseRequest *q = d->request;
	int r = take_span(q->ttl_ns, &d->c.lease_renew.ttl_ns, err);

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_LEASE_RENEW;
	d->c.lease_renew.token = q->token;
	return r ? r : draft_dataset_name(q->dataset, &d->c.lease_renew.dataset, err);
}

int draft_drop_lease(struct draft *d, struct err *err)
{
	const Larder__V1__DropLeaseRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_LEASE_DROP;
	d->c.lease_drop.token = q->token;
	return draft_dataset_name(q->dataset, &d->c.lease_drop.dataset, err);
}

int draft_begin_build(struct draft *d, struct err *err)
{
	const Larder__V1__BeginBuildRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_BUILD_BEGIN;
	d->c.build_begin.token = q->token;
	d->c.build_begin.base = q->stands_on;
	return draft_dataset_name(q->dataset, &d->c.build_begin.dataset, err);
}

int draft_end_build(struct draft *d, struct err *err)
{
	const Larder__V1__EndBuildRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_BUILD_END;
	d->c.build_end.build = q->build;
	return draft_dataset_name(q->dataset, &d->c.build_end.dataset, err);
}

/* All zero stands for none further on, so it is nothing's hash. */
static int take_hash(const char *what, ProtobufCBinaryData given, struct hash256 *ret, struct err *err)
{
	if (given.len != HASH256_BYTES)
		return err_set(err, -EINVAL, "the %s has %zu bytes; a SHA-256 has %d", what, given.len,
			       HASH256_BYTES);
	memcpy(ret->bytes, given.data, HASH256_BYTES);
	return hash256_is_zero(ret)
		       ? err_set(err, -EINVAL, "the %s is all zero; it must be the SHA-256 of a chunk", what)
		       : 0;
}

int draft_move_head(struct draft *d, struct err *err)
{
	const Larder__V1__MoveHeadRequest *q = d->request;
	int r = take_hash("root", q->root, &d->c.head_move.root, err);

	if (!r && q->note.len)
		r = take_hash("note", q->note, &d->c.note, err);
	take_id(q->id, &d->c);
	d->c.kind = !q->note.len   ? COMMAND_HEAD_MOVE
		    : q->automatic ? COMMAND_HEAD_MOVE_AUTOMATIC
				   : COMMAND_HEAD_MOVE_NOTED;
	d->c.head_move.build = q->build;
	d->c.head_move.expected = q->expected;
	d->c.head_move.config = q->config;
	return r ? r : draft_dataset_name(q->dataset, &d->c.head_move.dataset, err);
}

/* ---- versions ---- */

int draft_note_version(struct draft *d, struct err *err)
{
	const Larder__V1__NoteVersionRequest *q = d->request;
	int r = q->note.len ? take_hash("note", q->note, &d->c.version_note.note, err) : 0;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_VERSION_NOTE;
	d->c.version_note.build = q->build;
	d->c.version_note.version = q->version;
	return r ? r : draft_dataset_name(q->dataset, &d->c.version_note.dataset, err);
}

int draft_pin_version(struct draft *d, struct err *err)
{
	const Larder__V1__PinVersionRequest *q = d->request;
	int r = take_span(q->ttl_ns, &d->c.pin.ttl_ns, err);

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_PIN;
	d->c.pin.version = q->version;
	d->c.pin.holder = d->caller;
	return r ? r : draft_dataset_name(q->dataset, &d->c.pin.dataset, err);
}

int draft_put_tag(struct draft *d, struct err *err)
{
	const Larder__V1__PutTagRequest *q = d->request;
	int r = tag_name_check(q->name, err);

	if (!r && q->automatic && (!q->automatic->limit || q->automatic->ttl_ns <= 0))
		r = err_set(err, -EINVAL, "an automatic tag needs a limit and a TTL");
	take_id(q->id, &d->c);
	if (!r && q->guest[0] && (!q->automatic || !dataset_label_valid(q->guest)))
		r = err_set(err, -EINVAL, "only an automatic tag has a guest, which is a namespace");
	d->c.kind = q->guest[0] ? COMMAND_GUEST_TAG_PUT : COMMAND_TAG_PUT;
	d->c.tag_put.guest = slice_of(q->guest);
	d->c.tag_put.name = slice_of(q->name);
	d->c.tag_put.version = q->version;
	d->c.tag_put.config = q->config;
	d->c.tag_put.force = q->force != 0;
	d->c.tag_put.ttl_ns = q->automatic ? (uint64_t)q->automatic->ttl_ns : 0;
	d->c.tag_put.limit = q->automatic ? q->automatic->limit : 0;
	return r ? r : draft_dataset_name(q->dataset, &d->c.tag_put.dataset, err);
}

int draft_delete_tag(struct draft *d, struct err *err)
{
	const Larder__V1__DeleteTagRequest *q = d->request;
	int r = tag_name_check(q->name, err);

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_TAG_DELETE;
	d->c.tag.name = slice_of(q->name);
	return r ? r : draft_dataset_name(q->dataset, &d->c.tag.dataset, err);
}

int draft_unpin_version(struct draft *d, struct err *err)
{
	const Larder__V1__UnpinVersionRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_UNPIN;
	d->c.unpin.version = q->version;
	d->c.unpin.holder = d->caller;
	return draft_dataset_name(q->dataset, &d->c.unpin.dataset, err);
}

int draft_drop_version(struct draft *d, struct err *err)
{
	const Larder__V1__DropVersionRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_VERSION_DROP;
	d->c.version.version = q->version;
	return draft_dataset_name(q->dataset, &d->c.version.dataset, err);
}

/* ---- nodes ---- */

int draft_register(struct draft *d, struct err *err)
{
	const Larder__V1__RegisterRequest *q = d->request;
	const Larder__V1__NodeInfo none = LARDER__V1__NODE_INFO__INIT;

	if (!q->instance)
		return err_set(err, -EINVAL,
			       "the request has no instance (a random number that identifies the process)");
	d->c.kind = COMMAND_MEMBER_JOIN;
	d->c.member_join.name = d->caller;
	d->c.member_join.instance = q->instance;
	d->c.member_join.capacity_bytes = q->capacity_bytes;
	return pack(q->info ? &q->info->base : &none.base, &d->first, &d->c.member_join.info, err);
}

int draft_leave(struct draft *d, struct err *err)
{
	const Larder__V1__LeaveRequest *q = d->request;

	(void)err;
	d->c.kind = COMMAND_MEMBER_LOST;
	d->c.member_lost.name = d->caller;
	d->c.member_lost.incarnation = q->incarnation;
	return 0;
}

int draft_remove_node(struct draft *d, struct err *err)
{
	const Larder__V1__RemoveNodeRequest *q = d->request;

	(void)err;
	take_id(q->id, &d->c);
	d->c.kind = COMMAND_MEMBER_REMOVE;
	d->c.member.name = slice_of(q->node);
	return 0;
}

/* ---- jobs and schedules ---- */

/* The dataset of a job, its kind and its spec as bytes. */
static int take_spec(const Larder__V1__JobSpec *spec, struct draft *d, struct slice *ret_dataset,
		     uint64_t *ret_kind, struct slice *ret, struct err *err)
{
	bool is_fill =
		spec && spec->kind == LARDER__V1__JOB_SPEC__KIND__COPY && spec->copy && spec->copy->fill;

	if (!spec || spec->kind < LARDER__V1__JOB_SPEC__KIND__LOAD ||
	    (spec->kind > LARDER__V1__JOB_SPEC__KIND__SYNC && !is_fill))
		return err_set(err, -EINVAL,
			       "a cluster job must be a load, an eviction, a sync or the fill of a volume");
	d->second = (uint8_t *)mem_printf("%s/%s", spec->namespace_, spec->dataset);
	if (!d->second)
		return err_set(err, -ENOMEM, "out of memory");
	/* enum job_kind has the same numbers. One node runs a fill and ends it, as it does a sync. */
	*ret_kind = is_fill ? JOB_SYNC : (uint64_t)spec->kind;
	int r = draft_dataset_name((const char *)d->second, ret_dataset, err);
	return r ? r : pack(&spec->base, &d->first, ret, err);
}

int draft_add_job(struct draft *d, struct err *err)
{
	const Larder__V1__AddJobRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_JOB_ADD;
	return take_spec(q->spec, d, &d->c.job_add.dataset, &d->c.job_add.kind, &d->c.job_add.spec, err);
}

int draft_end_job(struct draft *d, struct err *err)
{
	const Larder__V1__EndJobRequest *q = d->request;

	if (!q->result || q->result->state < LARDER__V1__JOB_PROGRESS__STATE__COMPLETE ||
	    q->result->state > LARDER__V1__JOB_PROGRESS__STATE__CANCELLED)
		return err_set(err, -EINVAL, "the result's state is not a final job state");
	take_id(q->id, &d->c);
	d->c.kind = COMMAND_JOB_END;
	d->c.job_end.job = q->job;
	d->c.job_end.phase = (uint64_t)q->result->state; /* enum job_phase has the same numbers */
	int r = draft_dataset_name(q->dataset, &d->c.job_end.dataset, err);
	return r ? r : pack(&q->result->base, &d->first, &d->c.job_end.report, err);
}

int draft_put_schedule(struct draft *d, struct err *err)
{
	const Larder__V1__PutScheduleRequest *q = d->request;
	int r = take_span(q->every_ns, &d->c.schedule_put.every_ns, err);

	if (!r)
		r = take_span(q->first_ns, &d->c.schedule_put.first_ns, err);
	if (r)
		return r;
	take_id(q->id, &d->c);
	d->c.kind = COMMAND_SCHEDULE_PUT;
	d->c.schedule_put.name = slice_of(q->name);
	return take_spec(q->spec, d, &d->c.schedule_put.dataset, &d->c.schedule_put.kind,
			 &d->c.schedule_put.spec, err);
}

int draft_delete_schedule(struct draft *d, struct err *err)
{
	const Larder__V1__DeleteScheduleRequest *q = d->request;

	take_id(q->id, &d->c);
	d->c.kind = COMMAND_SCHEDULE_DELETE;
	d->c.schedule.name = slice_of(q->name);
	return draft_dataset_name(q->dataset, &d->c.schedule.dataset, err);
}

/* ---- entries ---- */

/* Most commands are short; some lists are longer than their messages. */
int draft_entry(const struct draft *d, uint8_t **ret, size_t *ret_len, struct err *err)
{
	size_t room = 1024 + 2 * protobuf_c_message_get_packed_size(d->request);
	uint8_t *entry = NULL;
	int r = -EFBIG;

	for (int i = 0; r == -EFBIG && i < 2; i++, room = STATE_ENTRY_MAX) {
		(void)mem_free(entry);
		entry = mem_alloc(room);
		r = entry ? command_encode(&d->c, entry, room, ret_len) : -ENOMEM;
	}
	if (r == 0) {
		*ret = entry;
		return 0;
	}
	(void)mem_free(entry);
	return r == -EINVAL ? err_set(err, r, "a field of the request is missing or out of range")
			    : err_set(err, r, "the request: %s", err_text(r));
}

void draft_done(struct draft *d)
{
	(void)mem_free(d->first);
	(void)mem_free(d->second);
}
