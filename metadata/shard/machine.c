#include "metadata/shard/machine.h"

#include <errno.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/namespace/unused.h"
#include "metadata/shard/snapshot.h"

#define DROP_RECORDS      4096u /* by one entry, so that other requests wait only milliseconds */
#define PENDING_BYTES_MAX (UINT64_C(128) << 20) /* in memory; then entries wait for a checkpoint */

/* Empty records beside those of the namespaces. */
enum mark { MARK_HAS_RECORDS = 'D', MARK_SEALED = 'T' };
#define MARK_BYTES 9u

static struct slice mark_key(enum mark mark, uint64_t id, uint8_t key[MARK_BYTES])
{
	key[0] = (uint8_t)mark;
	put_le64(key + 1, __builtin_bswap64(id));
	return (struct slice){key, MARK_BYTES};
}

/* After a read error the kv refuses all changes, and the callers return kv_error(). */
static bool has_mark(const struct shard_state *s, enum mark mark, uint64_t id)
{
	uint8_t key[MARK_BYTES];
	struct slice value;

	return kv_get(kv_now(s->kv), mark_key(mark, id, key), &value) == 0;
}

static int set_mark(struct shard_state *s, enum mark mark, uint64_t id, bool set)
{
	uint8_t bytes[MARK_BYTES];
	const struct slice key = mark_key(mark, id, bytes);

	if (has_mark(s, mark, id) == set)
		return 0;
	int r = set ? kv_put(s->kv, key, (struct slice){"", 0}) : kv_delete(s->kv, key);
	return r ? r : kv_commit(s->kv);
}

const struct kv_view *shard_records(const struct shard_state *s)
{
	store_release(s->store);
	return kv_now(s->kv);
}

int shard_phase_of(const struct shard_state *s, uint64_t id)
{
	const struct kv_view *records = shard_records(s);

	if (has_mark(s, MARK_SEALED, id))
		return SHARD_SEALED;
	if (has_mark(s, MARK_HAS_RECORDS, id))
		return SHARD_OPEN;
	return kv_error(records) ? kv_error(records) : SHARD_UNUSED;
}

uint64_t shard_sealed_by_key(struct slice key)
{
	const uint8_t *bytes = key.p;

	return key.len == MARK_BYTES && *bytes == MARK_SEALED ? __builtin_bswap64(get_le64(bytes + 1)) : 0;
}

static uint64_t next_marked(const struct shard_state *s, enum mark mark, uint64_t after)
{
	uint8_t from[MARK_BYTES];
	struct kv_record found;

	if (kv_next_within(kv_now(s->kv), mark_key(mark, after, from), 1, true, &found) != 0)
		return 0;
	const uint8_t *key = found.key.p;
	return found.key.len == MARK_BYTES ? __builtin_bswap64(get_le64(key + 1)) : 0;
}

uint64_t shard_next_namespace(const struct shard_state *s, uint64_t after)
{
	return next_marked(s, MARK_HAS_RECORDS, after);
}

/* ---- entries ---- */

void shard_entry_head(uint32_t format, enum shard_command command, uint64_t id, int64_t time_ns,
		      uint8_t out[SHARD_ENTRY_HEAD])
{
	out[0] = (uint8_t)format;
	out[1] = (uint8_t)command;
	put_le64(out + 2, id);
	put_le64(out + 10, (uint64_t)time_ns);
}

static int mutate(struct shard_state *s, uint64_t id, struct slice request)
{
	if (has_mark(s, MARK_SEALED, id))
		return 0;
	int r = set_mark(s, MARK_HAS_RECORDS, id, true);
	if (r)
		return r;
	return s->sessions ? sessions_apply(s->sessions, s->kv, s->format, id, s->time_ns, request, &s->reply,
					    &s->wait)
			   : namespace_apply(s->kv, s->format, id, s->time_ns, request, &s->reply);
}

void shard_end_sessions(struct shard_state *s)
{
	s->sessions_ended += s->sessions != NULL;
	s->sessions = sessions_free(s->sessions);
	s->abandoned = (struct sessions_wait){0};
}

static int seal(struct shard_state *s, uint64_t id)
{
	struct namespace_usage usage;

	namespace_usage(kv_now(s->kv), id, &usage);
	return usage.pending_changes || usage.temporary_objects ? 0 : set_mark(s, MARK_SEALED, id, true);
}

static int seal_unused(struct shard_state *s, uint64_t id)
{
	int r = ns_format_has(s->format, NS_UNUSED_SEALS) ? namespace_is_unused(kv_now(s->kv), id)
							  : -ERR_UNSUPPORTED;

	if (!r && ns_format_has(s->format, NS_EMPTY_SEALS))
		r = namespace_is_empty(kv_now(s->kv), id);
	return r > 0 ? seal(s, id) : r;
}

static int drop(struct shard_state *s, uint64_t id)
{
	int r = set_mark(s, MARK_SEALED, id, true);

	if (!r && ns_format_has(s->format, NS_RESTORE_CHECKS))
		r = namespace_keep_last_restore(s->kv, id, 0);
	if (!r)
		r = namespace_drop(s->kv, id, DROP_RECORDS);
	return r ? MIN(r, 0) : set_mark(s, MARK_HAS_RECORDS, id, false);
}

static int raise_format(struct shard_state *s, uint32_t format)
{
	int r = 0;

	for (uint64_t id = 0; !r && format > s->format && (id = shard_next_namespace(s, id)) != 0;)
		r = has_mark(s, MARK_SEALED, id) ? 0 : namespace_upgrade(s->kv, id, s->format, format);
	if (!r)
		s->format = MAX(s->format, format);
	return r;
}

int shard_open_namespace(struct shard_state *s, uint64_t id)
{
	return has_mark(s, MARK_SEALED, id) ? 0 : set_mark(s, MARK_HAS_RECORDS, id, true);
}

int shard_restore(struct shard_state *s, int64_t now_ns)
{
	int r = raise_format(s, SHARD_FORMAT);

	/* Nodes tell restores apart by their times, which must differ even if this clock is behind the backup's. */
	s->time_ns = now_ns > s->time_ns ? now_ns : s->time_ns + now_ns % NS_PER_S;
	for (uint64_t id = 0; !r && (id = shard_next_namespace(s, id)) != 0;)
		r = has_mark(s, MARK_SEALED, id) ? 0 : namespace_restore(s->kv, id, s->time_ns);
	/* The restore of an older backup may have brought a deleted namespace back, and nodes may have written to it. */
	for (uint64_t id = 0; !r && (id = next_marked(s, MARK_SEALED, id)) != 0;)
		r = namespace_keep_last_restore(s->kv, id, s->time_ns);
	return r ? r : kv_error(kv_now(s->kv));
}

static int run(struct shard_state *s, const uint8_t *entry, size_t len)
{
	if (len < SHARD_ENTRY_HEAD || !entry[0] ||
	    entry[0] > (entry[1] == SHARD_RAISE ? SHARD_FORMAT : s->format))
		return -ERR_UNSUPPORTED;
	uint64_t id = get_le64(entry + 2);
	s->time_ns = MAX(s->time_ns, (int64_t)get_le64(entry + 10));
	switch (entry[1]) {
	case SHARD_MUTATE:
		return mutate(s, id, (struct slice){entry + SHARD_ENTRY_HEAD, len - SHARD_ENTRY_HEAD});
	case SHARD_SEAL:
		return seal(s, id);
	case SHARD_SEAL_UNUSED:
		return seal_unused(s, id);
	case SHARD_DROP:
		return drop(s, id);
	case SHARD_RAISE:
		return raise_format(s, entry[0]);
	case SHARD_LIMIT:
		return ns_format_has(s->format, NS_METADATA_LIMITS) ? namespace_set_limit(s->kv, id)
								    : -ERR_UNSUPPORTED;
	default:
		return -ERR_UNSUPPORTED;
	}
}

/* Applies all of an entry or, if the disk is slow, none of it. */
static int run_atomically(struct shard_state *s, const uint8_t *entry, size_t len)
{
	const struct kv_view *records = shard_records(s);
	int64_t time_ns = s->time_ns;

	if (s->is_running && store_base(s->store) && store_pending_bytes(s->store) > PENDING_BYTES_MAX)
		return -EINPROGRESS;
	int r = store_begin(s->store);
	if (r)
		return r;
	s->wait = (struct sessions_wait){0};
	r = run(s, entry, len);
	if (kv_error(records))
		r = kv_error(records);
	store_end(s->store, !r);
	/* An abandoned attempt has revoked leases too, and the reply has to wait for those notices. */
	if (s->abandoned.settled_upto) {
		s->wait.settled_from = s->abandoned.settled_from;
		s->wait.settled_upto = MAX(s->wait.settled_upto, s->abandoned.settled_upto);
	}
	s->abandoned = r ? s->wait : (struct sessions_wait){0};
	if (r)
		s->time_ns = time_ns;
	return r;
}

/* ---- struct machine ---- */

static int apply(void *state, uint64_t index, const void *entry, size_t len, struct machine_answer *ret)
{
	struct shard_state *s = state;

	(void)mem_free(s->reply.bytes);
	s->reply = (struct namespace_reply){0};
	if (!len) /* each term begins with such an entry */
		shard_end_sessions(s);
	int r = len ? run_atomically(s, entry, len) : 0;
	if (r)
		return r;
	s->index = index;
	*ret = (struct machine_answer){s->reply.bytes, s->reply.len};
	return 0;
}

int shard_state_new(struct db_snapshot *base, struct shard_state **ret)
{
	struct shard_state *s = mem_calloc(1, sizeof *s);

	if (!s || store_new(base, &s->store) != 0) {
		(void)mem_free(s);
		return -ENOMEM;
	}
	s->kv = store_kv(s->store);
	s->format = 1;
	*ret = s;
	return 0;
}

static int make(void **ret)
{
	struct shard_state *s = NULL;
	int r = shard_state_new(NULL, &s);

	*ret = s;
	return r;
}

static void *free_state(void *state)
{
	struct shard_state *s = state;

	if (s) {
		(void)store_free(s->store);
		(void)sessions_free(s->sessions);
		(void)mem_free(s->reply.bytes);
	}
	return mem_free(s);
}

/* Masters that know only format 1 hash the number and size of the records, not their content. */
static uint64_t hash(const void *state)
{
	const struct shard_state *s = state;
	const struct kv_view *v = kv_now(s->kv);

	return (kv_count(v) << 32) ^ kv_bytes(v) ^ (uint64_t)s->time_ns ^
	       (ns_format_has(s->format, NS_RECORD_CHECKSUMS) ? kv_checksum(v) : 0);
}

const struct machine shard_machine = {
	.format = SHARD_FORMAT,
	.store = &shard_store,
	.make = make,
	.free = free_state,
	.apply = apply,
	.hash = hash,
	.view = shard_view,
	.view_free = shard_view_free,
	.saver_new = shard_saver_new,
	.saver_read = shard_saver_read,
	.saver_error = shard_saver_error,
	.saver_free = shard_saver_free,
	.loader_new = shard_loader_new,
	.loader_write = shard_loader_write,
	.loader_end = shard_loader_end,
	.loader_free = shard_loader_free,
};
