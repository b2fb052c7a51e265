/*
 * The claims that this node holds. Each lets it change one path of the store for a while, and is renewed until its work ends.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"
#include "common/message.h"

#define RENEWED_MAX 64u /* in one request, which has their paths */

static uint32_t scaled_uploads(void)
{
	return upload_scale(10, UPLOADS_MIN, UPLOADS_MAX);
}

/* Each upload has buffers, so only a dataset that uploads alone may go beyond the usual number. */
uint32_t claims_update_limit(struct volume *v)
{
	bool is_alone = v->all->upload_count <= agenda_count_uploads(v, 0);
	uint32_t most = is_alone ? UINT32_MAX : scaled_uploads();

	LOCK_GUARD(&v->uploader->lock);
	return v->upload_limit = MIN(v->uploader->window.size, most);
}

int uploader_open(struct volume *v)
{
	v->uploader = mem_calloc(1, sizeof *v->uploader);
	if (!v->uploader)
		return -ENOMEM;
	(void)pthread_mutex_init(&v->uploader->lock, NULL);
	list_init(&v->uploader->claims);
	/* Small files mostly wait for the store, so two CPUs already keep up with twice the first window. */
	uint32_t most = MAX(upload_scale(UPLOADS_MIN, UPLOADS_MIN, 2 * UPLOADS_MIN), scaled_uploads());

	v->uploader->window = (struct upload_window){.size = UPLOADS_MIN, .least = UPLOADS_MIN, .most = most};
	return 0;
}

void uploader_close(struct volume *v)
{
	if (v->uploader)
		unfinished_drop(v, INT64_MAX);
	v->uploader = mem_free(v->uploader);
}

void claim_begin(struct claim *c, struct volume *v, NsChange *change, int64_t asked_ns)
{
	c->volume = v;
	c->change = change;
	c->valid_until_ns = asked_ns + NS_LEASE_NS;
	c->renewed_ns = asked_ns;
	c->sent_bytes = 0;
	c->is_ending = false;
	LOCK_GUARD(&v->uploader->lock);
	c->cancel = v->stopping;
	list_push_back(&v->uploader->claims, &c->link);
}

void claim_end(struct claim *c)
{
	LOCK_GUARD(&c->volume->uploader->lock);
	list_remove(&c->link);
	c->change = (void *)message_free(&c->change->base);
}

size_t claims_list_scopes(struct volume *v, uint32_t ret[UPLOADS_MAX])
{
	size_t count = 0;

	LOCK_GUARD(&v->uploader->lock);
	list_for_each (l, &v->uploader->claims) {
		const struct claim *c = LIST_ENTRY(l, struct claim, link);
		if (c->change->action != NS_ACTION(RESERVED) && !c->is_ending && count < UPLOADS_MAX)
			ret[count++] = ns_scope_bits(c->change);
	}
	return count;
}

int claim_writer(struct claim *c, struct source_writer *ret, struct err *err)
{
	int r = store_writer(c->volume, ret, err);

	ret->cancel = &c->cancel;
	ret->abandon = &c->volume->stopping;
	ret->awaits_credentials = dataset_outage_ns(volume_spec(c->volume)) != 0;
	ret->deadline_ns = &c->valid_until_ns;
	return r;
}

void claims_cancel_all(struct volume *v)
{
	LOCK_GUARD(&v->uploader->lock);
	list_for_each (l, &v->uploader->claims)
		LIST_ENTRY(l, struct claim, link)->cancel = true;
}

/* Copies the identity of claims that were last renewed before @now_ns. */
static void take_batch(struct volume *v, NsRequest *q, int64_t now_ns)
{
	LOCK_GUARD(&v->uploader->lock);
	list_for_each (l, &v->uploader->claims) {
		struct claim *c = LIST_ENTRY(l, struct claim, link);
		if (c->renewed_ns >= now_ns || q->n_changes == RENEWED_MAX)
			continue;
		const NsChange id = {NS_INIT(change), .path = c->change->path,
				     .claimed_ns = c->change->claimed_ns,
				     .moving_ns = atomic_exchange(&c->sent_bytes, 0) != 0};
		c->renewed_ns = now_ns;
		q->changes[q->n_changes] = message_copy(&id.base);
		q->n_changes += q->changes[q->n_changes] != NULL;
	}
}

static const NsChange *find_claim(const NsChange *c, NsChange *const *changes, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (changes[i]->claimed_ns == c->claimed_ns && strcmp(changes[i]->path, c->path) == 0)
			return changes[i];
	return NULL;
}

static void note_renewal(struct volume *v, const NsRequest *q, const NsReply *reply, int64_t asked_ns)
{
	LOCK_GUARD(&v->uploader->lock);
	list_for_each (l, &v->uploader->claims) {
		struct claim *c = LIST_ENTRY(l, struct claim, link);
		const NsChange *canceled = find_claim(c->change, reply->changes, reply->n_changes);
		if (canceled)
			c->cancel = true;
		/* An obsolete upload still waits for the store's answer, or its object could appear after the deletion. */
		if (canceled ? canceled->due_ns != 0
			     : find_claim(c->change, q->changes, q->n_changes) != NULL)
			c->valid_until_ns = asked_ns + NS_LEASE_NS;
	}
}

void claims_note_deletion(struct volume *v)
{
	v->uploader->check_claims = true;
}

void claims_renew(struct volume *v, bool is_due)
{
	NsChange *batch[RENEWED_MAX];
	int64_t now_ns = clock_boot_ns();

	for (bool more = atomic_exchange(&v->uploader->check_claims, false) || is_due; more;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		NsRequest q = {NS_REQUEST(RENEW), .changes = batch};
		take_batch(v, &q, now_ns);
		more = q.n_changes == RENEWED_MAX;
		/* There are five more attempts before a claim expires. */
		if (q.n_changes && volume_send(v, NULL, q, &reply) == 0)
			note_renewal(v, &q, reply, now_ns);
		while (q.n_changes)
			(void)message_free(&batch[--q.n_changes]->base);
	}
}
