#include "metadata/master/tally.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"

#define SHARE_FAILURES (TALLY_FAILURES / 10)
#define KEY_MAX        (8 + 253)

struct tally {
	/* By job (big endian) and node: a packed JobProgress. By job alone: how many of those have ended (le32), the dataset. */
	struct kv *shares;
};

int tally_new(struct tally **ret)
{
	struct tally *t = mem_calloc(1, sizeof *t);

	if (!t || kv_new(&t->shares) != 0) {
		(void)mem_free(t);
		return -ENOMEM;
	}
	*ret = t;
	return 0;
}

struct tally *tally_free(struct tally *t)
{
	if (t)
		(void)kv_free(t->shares);
	return mem_free(t);
}

static struct slice key_of(uint64_t job, struct slice name, uint8_t bytes[KEY_MAX])
{
	put_le64(bytes, __builtin_bswap64(job));
	size_t len = MIN(name.len, KEY_MAX - 8);
	if (len)
		memcpy(bytes + 8, name.p, len);
	return (struct slice){bytes, 8 + len};
}

static uint64_t job_of(struct slice key)
{
	return __builtin_bswap64(get_le64(key.p));
}

/* ---- shares ---- */

static bool has_ended(Larder__V1__JobProgress__State state)
{
	return state >= LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
}

static Larder__V1__JobProgress *unpack(struct slice bytes)
{
	return larder__v1__job_progress__unpack(NULL, bytes.len, bytes.len ? bytes.p : (const uint8_t *)"");
}

bool tally_has_ended(const struct tally *t, uint64_t job, struct slice name)
{
	uint8_t key[KEY_MAX];
	struct slice value;
	Larder__V1__JobProgress *p =
		kv_get(kv_now(t->shares), key_of(job, name, key), &value) == 0 ? unpack(value) : NULL;
	bool ended = p && has_ended(p->state);

	if (p)
		larder__v1__job_progress__free_unpacked(p, NULL);
	return ended;
}

/* Counts one share more that has ended, or one less. */
static int count(struct tally *t, uint64_t job, struct slice dataset, uint32_t more, uint32_t less)
{
	uint8_t key[KEY_MAX], value[4 + KEY_MAX];
	struct slice k = key_of(job, (struct slice){NULL, 0}, key), old;
	uint32_t ended = kv_get(kv_now(t->shares), k, &old) == 0 ? get_le32(old.p) : 0;
	size_t len = MIN(dataset.len, KEY_MAX);

	put_le32(value, ended + more - less);
	memcpy(value + 4, dataset.p, len);
	return kv_put(t->shares, k, (struct slice){value, 4 + len});
}

/* @p as it is kept: bounded, whatever a node says. */
static Larder__V1__JobProgress bounded(const Larder__V1__JobProgress *p)
{
	Larder__V1__JobProgress share = *p;

	share.n_failures = MIN(share.n_failures, SHARE_FAILURES);
	if (protobuf_c_message_get_packed_size(&share.base) <= TALLY_BYTES / 4)
		return share;
	share.n_failures = 0;
	share.message = (char *)(uintptr_t)protobuf_c_empty_string;
	return share;
}

int tally_hear(struct tally *t, uint64_t job, struct slice dataset, struct slice name,
	       const Larder__V1__JobProgress *p)
{
	const Larder__V1__JobProgress share = bounded(p);
	size_t len = protobuf_c_message_get_packed_size(&share.base);
	bool ended = tally_has_ended(t, job, name);
	uint8_t key[KEY_MAX];

	CLEANUP(mem_free) void *bytes = mem_alloc(len ? len : 1);
	if (!bytes || !name.len)
		return -ENOMEM;
	(void)protobuf_c_message_pack(&share.base, bytes);
	int r = count(t, job, dataset, has_ended(p->state), ended);
	if (!r)
		r = kv_put(t->shares, key_of(job, name, key), (struct slice){bytes, len});
	if (!r)
		return kv_commit(t->shares);
	kv_abort(t->shares);
	return r;
}

/* The share behind @key, if it is of @job. */
static bool next_share(const struct tally *t, uint64_t job, struct slice key, struct kv_record *ret)
{
	return kv_next(kv_now(t->shares), key, true, ret) == 0 && job_of(ret->key) == job;
}

/* ---- sums ---- */

/* Of two shares: what runs runs; else one that failed is a part that failed. */
static Larder__V1__JobProgress__State join_states(Larder__V1__JobProgress__State a,
						  Larder__V1__JobProgress__State b)
{
	if (a == b)
		return a;
	if (!has_ended(a) || !has_ended(b))
		return LARDER__V1__JOB_PROGRESS__STATE__RUNNING;
	return a == LARDER__V1__JOB_PROGRESS__STATE__CANCELLED ||
			       b == LARDER__V1__JOB_PROGRESS__STATE__CANCELLED
		       ? LARDER__V1__JOB_PROGRESS__STATE__CANCELLED
		       : LARDER__V1__JOB_PROGRESS__STATE__PARTLY;
}

/* Moves failures from @p to @sum as long as it has room for them. False: out of memory. */
static bool take_failures(Larder__V1__JobProgress *sum, Larder__V1__JobProgress *p, size_t *bytes)
{
	while (p->n_failures && sum->n_failures < TALLY_FAILURES) {
		Larder__V1__Failure *f = p->failures[p->n_failures - 1];
		size_t more = protobuf_c_message_get_packed_size(&f->base) + 8;
		if (*bytes + more > TALLY_BYTES)
			return true;
		Larder__V1__Failure **list = mem_resize(sum->failures, sum->n_failures + 1, sizeof *list);
		if (!list)
			return false;
		sum->failures = list;
		list[sum->n_failures++] = f;
		p->n_failures--;
		*bytes += more;
	}
	return true;
}

/* Joins a node's progress through the same files as the others' into *@total and *@done. */
static void join_progress(uint64_t *total, uint64_t *done, uint64_t node_total, uint64_t node_done)
{
	uint64_t left = MAX(*total - MIN(*total, *done), node_total - MIN(node_total, node_done));

	*total = MAX(*total, node_total);
	*done = *total - left;
}

static bool add(Larder__V1__JobProgress *sum, Larder__V1__JobProgress *p, bool same_files, size_t *bytes)
{
	sum->state = join_states(sum->state, p->state);
	if (same_files) {
		join_progress(&sum->objects_total, &sum->objects_done, p->objects_total, p->objects_done);
		join_progress(&sum->bytes_total, &sum->bytes_done, p->bytes_total, p->bytes_done);
		sum->bytes_per_second = MAX(sum->bytes_per_second, p->bytes_per_second);
	} else {
		sum->objects_total += p->objects_total;
		sum->objects_done += p->objects_done;
		sum->bytes_total += p->bytes_total;
		sum->bytes_done += p->bytes_done;
		sum->bytes_per_second += p->bytes_per_second;
	}
	sum->objects_failed += p->objects_failed;
	sum->bytes_freed += p->bytes_freed;
	sum->version = MAX(sum->version, p->version);
	sum->changed = sum->changed || p->changed;
	if (!sum->message[0] && p->message[0]) { /* the first that says why */
		char *mine = sum->message;
		sum->message = p->message;
		p->message = mine;
		sum->code = p->code;
	}
	return take_failures(sum, p, bytes);
}

/* A node may be loading already while it counts. A sum without its totals would be too low. */
static bool is_counting(const Larder__V1__JobProgress *p)
{
	return !has_ended(p->state) && !p->objects_total && !p->bytes_total &&
	       (p->objects_done || p->bytes_done);
}

Larder__V1__JobProgress *tally_sum(const struct tally *t, uint64_t job, bool same_files, uint32_t *ret_nodes)
{
	Larder__V1__JobProgress *sum = NULL;
	uint8_t first[KEY_MAX];
	struct kv_record r = {.key = key_of(job, (struct slice){NULL, 0}, first)};
	size_t bytes = 0;
	uint32_t nodes = 0;
	bool good = true, counting = false;

	while (good && next_share(t, job, r.key, &r)) {
		Larder__V1__JobProgress *p = unpack(r.value);
		nodes++;
		good = p != NULL;
		counting |= good && is_counting(p);
		if (good && !sum) {
			sum = p;
			bytes = r.value.len;
			continue;
		}
		good = good && add(sum, p, same_files, &bytes);
		if (p)
			larder__v1__job_progress__free_unpacked(p, NULL);
	}
	if (!good && sum) {
		larder__v1__job_progress__free_unpacked(sum, NULL);
		sum = NULL;
	}
	if (sum && counting && !same_files)
		sum->objects_total = sum->bytes_total = 0;
	if (ret_nodes)
		*ret_nodes = nodes;
	return sum;
}

/* ---- which there are ---- */

void tally_forget(struct tally *t, uint64_t job)
{
	uint8_t first[KEY_MAX], key[KEY_MAX];
	struct slice whole = key_of(job, (struct slice){NULL, 0}, first);
	struct kv_record r;
	int rc = 0;

	while (rc == 0 && next_share(t, job, whole, &r)) {
		memcpy(key, r.key.p, r.key.len);
		rc = kv_delete(t->shares, (struct slice){key, r.key.len});
	}
	if (rc == 0)
		rc = kv_delete(t->shares, whole);
	if (rc == 0)
		rc = kv_commit(t->shares);
	if (rc) /* out of memory: the next time */
		kv_abort(t->shares);
}

bool tally_next(const struct tally *t, struct tally_job *j)
{
	uint8_t first[KEY_MAX];
	struct kv_record r;

	if (kv_next(kv_now(t->shares), key_of(j->job + 1, (struct slice){NULL, 0}, first), false, &r) != 0)
		return false;
	const uint8_t *value = r.value.p;
	*j = (struct tally_job){job_of(r.key), {value + 4, r.value.len - 4}, get_le32(value)};
	return true;
}
