#include "metadata/chunk/keeper.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "metadata/chunk/internal.h"

/* ---- life ---- */

static int on_found(void *arg, const struct hash256 *hash, uint64_t bytes)
{
	struct keeper *k = arg;
	struct chunk *c = ledger_get(&k->ledger, hash);

	if (!c)
		return -ENOMEM;
	c->state = CHUNK_HELD;
	c->bytes = (uint32_t)bytes;
	k->counts.held++;
	k->counts.bytes += bytes;
	ledger_settle(&k->ledger, c);
	return 0;
}

int keeper_new(const struct keeper_config *c, const struct shelf *shelf, int64_t now_ns, struct keeper **ret)
{
	CLEANUP(keeper_free) struct keeper *k = mem_calloc(1, sizeof *k);

	CHECK(c->piece_bytes > 0 && c->piece_bytes <= CHUNK_PIECE_MAX);
	if (!k)
		return -ENOMEM;
	k->c = *c;
	k->now_ns = now_ns;
	k->rng = rng_seeded(c->seed);
	k->last_call = rng_next(&k->rng); /* answers to an earlier process may still come */
	k->inherited = UINT64_MAX;
	list_init(&k->jobs);
	list_init(&k->intakes);
	list_init(&k->demands);
	list_init(&k->heads);
	list_init(&k->released);
	list_init(&k->doomed);
	ledger_init(&k->ledger, rng_next(&k->rng));
	int r = shelf_open(shelf, on_found, k);
	if (r)
		return r;
	keeper_follow(k);
	if (k->is_lost)
		return -ENOMEM;
	*ret = TAKE(k);
	return 0;
}

static void job_free(struct keeper_job *j)
{
	list_remove(&j->node);
	(void)mem_free(j->shelf.bytes);
	(void)mem_free(j->shelf.names);
	(void)mem_free(j);
}

struct keeper *keeper_free(struct keeper *k)
{
	if (!k)
		return NULL;
	list_for_each_safe (at, next, &k->jobs)
		job_free(LIST_ENTRY(at, struct keeper_job, node));
	list_for_each_safe (at, next, &k->intakes)
		intake_free(LIST_ENTRY(at, struct intake, node));
	list_splice(&k->heads, &k->released);
	list_for_each_safe (at, next, &k->heads)
		list_remove(at);
	demand_end_all(k);
	(void)hash256_sum_free(k->scrub.sum);
	ledger_done(&k->ledger);
	(void)state_view_free(k->view);
	return mem_free(k);
}

/* ---- following the state ---- */

static const struct hash256 *named_by(const struct record *r)
{
	if (r && r->kind == RECORD_VERSION)
		return &r->version.root;
	return r && r->kind == RECORD_NOTE ? &r->note.chunk : NULL;
}

static bool on_change(void *arg, const struct record *was, const struct record *is)
{
	struct ledger *l = arg;

	if (named_by(is) && !ledger_use(l, named_by(is), is->kind == RECORD_VERSION))
		return false;
	if (named_by(was))
		ledger_release(l, ledger_find(l, named_by(was)), was->kind == RECORD_VERSION);
	return true;
}

void keeper_follow(struct keeper *k)
{
	struct state *s = k->c.ops->state(k->c.owner);
	struct key after = {.bytes = {MIN(RECORD_NOTE, RECORD_VERSION)}, .len = 1};
	struct state_view *now = NULL;

	if (k->is_lost || (k->view && state_view_status(k->view).index == state_status(s).index))
		return;
	k->is_lost = state_view_new(s, &now) != 0;
	if (k->is_lost)
		return;
	k->is_lost = !query_diff(k->view, now, &after, on_change, &k->ledger);
	(void)state_view_free(k->view);
	k->view = now;
}

void keeper_caught_up(struct keeper *k)
{
	keeper_follow(k);
	k->inherited = MIN(k->inherited, query_next_id(k->view));
}

struct keeper_counts keeper_counts(struct keeper *k)
{
	keeper_follow(k);
	k->counts.lacking = MAX(k->ledger.lacking, k->ledger.unread);
	return k->counts;
}

/* ---- chunks and jobs ---- */

struct chunk *keeper_copy(const struct keeper *k, const struct shelf_file *f)
{
	struct chunk *c = ledger_find(&k->ledger, &f->hash);

	return c && c->state != CHUNK_LACKING && c->life == f->life ? c : NULL;
}

void keeper_lose(struct keeper *k, struct chunk *c)
{
	k->counts.held--;
	k->counts.bytes -= c->bytes;
	c->state = CHUNK_LACKING;
	ledger_settle(&k->ledger, c);
}

struct short_hash short_hash(const struct hash256 *h)
{
	struct short_hash s = {""};

	hex_encode(h->bytes, sizeof s.text / 2, s.text);
	return s;
}

struct keeper_job *keeper_job_new(struct keeper *k, enum shelf_work work, const struct shelf_file *file)
{
	struct keeper_job *j = mem_calloc(1, sizeof *j);

	if (!j)
		return NULL;
	j->shelf.work = work;
	if (file)
		j->shelf.files[j->shelf.count++] = *file;
	list_init(&j->queue);
	list_push_back(&k->jobs, &j->node);
	return j;
}

void keeper_run(struct keeper *k, struct keeper_job *j)
{
	k->c.ops->run(k->c.owner, j);
}

/* ---- messages ---- */

void keeper_answer(struct keeper *k, struct keeper_party to, const struct chunk_message *m)
{
	if (to.is_guest || to.id != k->c.id)
		(void)k->c.ops->send(k->c.owner, to, m); /* who misses it asks again */
	else if (m->kind == CHUNK_STANDING)
		quorum_on_standing(k, to.id, m);
	else
		quorum_on_answer(k, to.id, m);
}

int keeper_ask(struct keeper *k, uint64_t member, const struct chunk_message *m)
{
	if (member != k->c.id)
		return k->c.ops->send(k->c.owner, (struct keeper_party){.id = member}, m);
	if (m->kind == CHUNK_SECURE)
		demand_on_secure(k, member, m);
	else if (m->kind == CHUNK_CHECK)
		demand_on_check(k, member);
	else
		k->is_wished = true;
	return 0;
}

void keeper_refuse(struct keeper *k, struct keeper_party to, const struct chunk_message *to_what,
		   const struct err *err)
{
	const struct chunk_message m = chunk_refusal(to_what, err);

	keeper_answer(k, to, &m);
}

static int hear_guest(struct keeper *k, struct keeper_party from, const char *node,
		      const struct chunk_message *m, struct err *err)
{
	if (m->kind == CHUNK_PIECE)
		return guests_on_piece(k, from, m, err);
	if (m->kind != CHUNK_OFFER)
		return err_set(err, -EPROTO, "a client sent a master-only message of type %u", m->kind);
	guests_on_offer(k, from, node, m);
	return 0;
}

static int hear_member(struct keeper *k, uint64_t from, const struct chunk_message *m, struct err *err)
{
	if (m->kind == CHUNK_SECURED || (m->kind == CHUNK_FAILED && m->build))
		quorum_on_answer(k, from, m);
	else if (m->kind == CHUNK_PIECE || m->kind == CHUNK_FAILED)
		repair_on_answer(k, from, m);
	else if (m->kind == CHUNK_SECURE)
		demand_on_secure(k, from, m);
	else if (m->kind == CHUNK_CHECK)
		demand_on_check(k, from);
	else if (m->kind == CHUNK_STANDING)
		quorum_on_standing(k, from, m);
	else if (m->kind == CHUNK_WISH)
		k->is_wished = true;
	else
		return err_set(err, -EPROTO, "a master sent an unexpected message of type %u", m->kind);
	return 0;
}

/* ---- events ---- */

void keeper_go_on(struct keeper *k)
{
	demand_go_on(k);
	repair_go_on(k);
	demand_go_on(k); /* where nobody can be asked, a fetch fails at once */
	scrub_go_on(k);
	collect_go_on(k);
}

int keeper_hear(struct keeper *k, struct keeper_party from, const char *node, const struct chunk_message *m,
		int64_t now_ns, struct err *err)
{
	int r = 0;

	k->now_ns = now_ns;
	if (m->kind == CHUNK_GET)
		guests_on_get(k, from, m);
	else if (m->kind == CHUNK_DOUBT)
		scrub_on_doubt(k, &m->hash);
	else
		r = from.is_guest ? hear_guest(k, from, node, m, err) : hear_member(k, from.id, m, err);
	keeper_go_on(k);
	return r;
}

void keeper_done(struct keeper *k, struct keeper_job *j, int64_t now_ns)
{
	k->now_ns = now_ns;
	switch (j->shelf.work) {
	case SHELF_WRITE:
		intake_written(k, j);
		break;
	case SHELF_SEAL:
		intake_sealed(k, j);
		break;
	case SHELF_READ:
		guests_read(k, j);
		break;
	case SHELF_SCRUB:
		scrub_looked(k, j);
		break;
	case SHELF_NAMES:
		scrub_root_read(k, j);
		break;
	case SHELF_REMOVE:
		k->removes = false;
		break;
	case SHELF_DISCARD:
		break;
	}
	job_free(j);
	keeper_go_on(k);
}

int keeper_tick(struct keeper *k, int64_t now_ns)
{
	k->now_ns = now_ns;
	collect_tick(k); /* before new versions come, whose roots are unread for a moment */
	keeper_follow(k);
	intake_seal(k);
	guests_tick(k);
	repair_tick(k);
	scrub_tick(k);
	quorum_tick(k);
	keeper_go_on(k);
	return k->is_lost ? -ENOMEM : 0;
}
