/*
 * Bytes that come in. A chunk that is whole and right is staged at once, and who sent it hears so; it is made durable together with
 * others, when somebody needs that or a tick has passed. So a build does not wait for the disk at each chunk.
 */
#include <errno.h>

#include "common/base/mem.h"
#include "metadata/chunk/internal.h"

struct intake *intake_new(struct keeper *k, struct keeper_party from, const struct chunk_message *m)
{
	struct intake *in = mem_calloc(1, sizeof *in);

	if (!in || hash256_sum_new(&in->sum) != 0)
		return mem_free(in);
	in->file = (struct shelf_file){m->hash, ++k->last_life};
	in->length = m->length;
	in->from = from;
	in->call = m->call;
	in->heard_ns = k->now_ns;
	list_push_back(&k->intakes, &in->node);
	return in;
}

void intake_free(struct intake *in)
{
	list_remove(&in->node);
	(void)hash256_sum_free(in->sum);
	(void)mem_free(in);
}

struct intake *intake_end(struct keeper *k, struct intake *in)
{
	if (!in)
		return NULL;
	in->has_ended = true;
	if (in->jobs)
		return NULL; /* they use its sum */
	struct keeper_job *j = in->got && !in->is_staged ? keeper_job_new(k, SHELF_DISCARD, &in->file) : NULL;
	if (j)
		keeper_run(k, j);
	intake_free(in);
	return NULL;
}

int intake_write(struct keeper *k, struct intake *in, const struct chunk_message *m)
{
	if (m->offset != in->got || m->length != in->length)
		return -EPROTO;
	uint8_t *bytes = mem_dup(m->data, m->len);
	struct keeper_job *j = bytes ? keeper_job_new(k, SHELF_WRITE, &in->file) : NULL;
	if (!j) {
		(void)mem_free(bytes);
		return -ENOMEM;
	}
	/* Nothing is collected while a root is missing, so a disk without room for one would never get any. */
	const struct chunk *c = ledger_find(&k->ledger, &in->file.hash);
	j->shelf.is_urgent = c && c->root_uses;
	j->of = in;
	j->shelf.offset = m->offset;
	j->shelf.length = in->length;
	j->shelf.bytes = bytes;
	j->shelf.len = m->len;
	j->shelf.sum = in->sum;
	in->got += m->len;
	in->heard_ns = k->now_ns;
	in->jobs++;
	keeper_run(k, j);
	return 0;
}

void intake_seal(struct keeper *k)
{
	if (k->unsealed)
		keeper_run(k, TAKE(k->unsealed));
}

static int take_copy(struct keeper *k, struct intake *in, struct chunk *c)
{
	if (!k->unsealed)
		k->unsealed = keeper_job_new(k, SHELF_SEAL, NULL);
	if (!k->unsealed)
		return -ENOMEM;
	k->unsealed->shelf.files[k->unsealed->shelf.count++] = in->file;
	in->is_staged = true;
	c->state = CHUNK_STAGED;
	c->life = in->file.life;
	c->bytes = (uint32_t)in->length;
	c->checked_ns = MAX(k->now_ns, 1);
	c->missed = 0;
	c->is_resting = false;
	k->counts.held++;
	k->counts.bytes += in->length;
	if (k->unsealed->shelf.count == SHELF_BATCH)
		intake_seal(k);
	return 0;
}

static int stage(struct keeper *k, struct intake *in)
{
	struct chunk *c = ledger_get(&k->ledger, &in->file.hash);

	if (!c)
		return -ENOMEM;
	int r = c->state == CHUNK_LACKING ? take_copy(k, in, c)
					  : 0; /* else it has come another way meanwhile */
	c->claim = MAX(c->claim, in->build);
	ledger_settle(&k->ledger, c);
	return r;
}

void intake_written(struct keeper *k, const struct keeper_job *j)
{
	struct intake *in = j->of;
	uint64_t written = j->shelf.offset + j->shelf.len;
	int r = j->shelf.status;

	in->jobs--;
	if (in->has_ended) {
		(void)intake_end(k, in);
		return;
	}
	if (!r && written == in->length)
		r = stage(k, in);
	in->moved(k, in, r, written);
}

void intake_sealed(struct keeper *k, const struct keeper_job *j)
{
	struct err err = {0};

	for (uint32_t i = 0; i < j->shelf.count; i++) {
		struct chunk *c = keeper_copy(k, &j->shelf.files[i]);
		if (c && !j->shelf.status) {
			c->state = CHUNK_HELD;
			ledger_settle(&k->ledger, c);
		} else if (c) {
			c->missed = ++k->fetch_count;
			c->why = j->shelf.status;
			c->is_resting = true;
			keeper_lose(k, c);
		}
	}
	if (!j->shelf.status)
		return;
	(void)err_set(&err, j->shelf.status, "chunks could not be made durable: %s",
		      err_text(j->shelf.status));
	k->c.ops->trouble(k->c.owner, &err);
}
