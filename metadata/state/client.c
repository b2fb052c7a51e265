/*
 * Sessions: what lets a client ask again without doing it twice [Ongaro 2014, 6.3].
 *
 * An id is given once and for ever. So a request whose session is not known any more may have been carried out or not, but it
 * will not be again: however late a retry comes, ending a session early is always safe.
 */
#include <errno.h>

#include "common/base/err.h"
#include "metadata/state/internal.h"

/* Sessions are used at every request; their timers move only once in so many parts of their life. */
#define PARTS 8u

int do_client_open(struct state *s, const struct command *c, uint64_t *ret_value)
{
	struct key of;
	uint64_t due_ns;

	if (s->facts.clients >= STATE_CLIENTS_MAX &&
	    timer_first(kv_now(s->kv), RECORD_CLIENT, &due_ns, &of)) {
		struct record oldest;
		struct slice value;
		if (kv_get(kv_now(s->kv), key_slice(&of), &value) == 0 &&
		    record_decode(key_slice(&of), value, &oldest) && store_delete(s, &oldest) != 0)
			return -ENOMEM;
	}
	struct record r = {.kind = RECORD_CLIENT, .number = state_id(s)};
	r.client.end_ns = s->facts.time_ns + STATE_CLIENT_NS;
	r.client.name = c->client_open.name;
	*ret_value = r.number;
	return store_put(s, &r);
}

int state_session_name(const struct state *s, uint64_t session, struct slice *ret)
{
	struct record r = {.kind = RECORD_CLIENT, .number = session};

	if (!store_get(kv_now(s->kv), &r))
		return session > s->facts.last_id ? -ENOENT : -ERR_SESSION_ENDED;
	*ret = r.client.name;
	return 0;
}

bool client_recall(const struct state *s, const struct command *c, struct answer *ret)
{
	struct record r = {.kind = RECORD_CLIENT, .number = c->client};

	if (!store_get(kv_now(s->kv), &r) || c->number < r.client.number || c->number == 0) {
		*ret = (struct answer){-ERR_SESSION_ENDED, 0};
		return true;
	}
	if (c->number > r.client.number)
		return false;
	int rc = answer_decode(r.client.answer.p, r.client.answer.len, ret);
	CHECK(rc == 0);
	return true;
}

int client_remember(struct state *s, const struct command *c, const struct answer *a)
{
	struct record r = {.kind = RECORD_CLIENT, .number = c->client};
	uint8_t bytes[STATE_ANSWER_MAX];
	uint64_t end_ns = s->facts.time_ns + STATE_CLIENT_NS;

	if (!store_get(kv_now(s->kv), &r))
		return 0;
	r.client.number = c->number;
	r.client.answer = (struct slice){bytes, answer_encode(a, bytes)};
	if (end_ns - r.client.end_ns >= STATE_CLIENT_NS / PARTS)
		r.client.end_ns = end_ns;
	return store_put(s, &r);
}

int client_due(struct state *s, struct record *client)
{
	return store_delete(s, client);
}
