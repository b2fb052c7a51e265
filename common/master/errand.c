#include "common/master/errand.h"

#include <errno.h>
#include <pthread.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/master/internal.h"

struct errand {
	struct masters *masters;
	pthread_mutex_t lock; /* of the following */
	pthread_cond_t wake;
	struct rpc_stream *stream; /* NULL: none now */
	bool woken, ended;
};

int errand_new(struct masters *m, struct errand **ret)
{
	struct errand *e = mem_calloc(1, sizeof *e);

	if (!e)
		return -ENOMEM;
	e->masters = m;
	(void)pthread_mutex_init(&e->lock, NULL);
	clock_cond_init(&e->wake);
	*ret = e;
	return 0;
}

struct errand *errand_free(struct errand *e)
{
	if (!e)
		return NULL;
	(void)pthread_mutex_destroy(&e->lock);
	(void)pthread_cond_destroy(&e->wake);
	return mem_free(e);
}

/* Makes @s the one under way. -ECANCELED or -EINTR where it is to end; @take: then a wake is used up. */
static int note(struct errand *e, struct rpc_stream *s, bool take)
{
	(void)pthread_mutex_lock(&e->lock);
	int r = e->ended ? -ECANCELED : e->woken ? -EINTR : 0;
	e->stream = s;
	e->woken = e->woken && !take;
	(void)pthread_mutex_unlock(&e->lock);
	return r;
}

/* As rpc_stream_next(). A request that nothing follows has gone with the call. */
static int converse(struct rpc_stream *s, const ProtobufCMessage *first, const ProtobufCMessage *const *more,
		    size_t count, ProtobufCMessage **ret, struct err *err)
{
	int r = count ? rpc_stream_send(s, first) : 0;

	for (size_t i = 0; !r && i < count; i++)
		r = rpc_stream_send(s, more[i]);
	return r ? r : rpc_stream_next(s, ret, err);
}

int errand_feed(struct errand *e, const struct errand_call *c, const ProtobufCMessage *const *more,
		size_t count, ProtobufCMessage **ret, struct err *err)
{
	struct rpc_stream *s = NULL;
	struct channel *channel;
	int r = channel_get(e->masters, c->place, &channel, err);

	if (r)
		return r;
	struct rpc_client *client = channel_client(channel);
	r = count ? rpc_stream_begin(client, c->path, c->reply_type, c->timeout_ns, &s, err)
		  : rpc_stream_open(client, c->path, c->request, c->reply_type, c->timeout_ns, false, &s,
				    err);
	if (!r && note(e, s, false) == 0)
		r = converse(s, c->request, more, count, ret, err);
	int cut = note(e, NULL, r != 1);
	(void)rpc_stream_free(s);
	channel_drop(e->masters, channel);
	if (r == 1) {
		learn_others(e->masters, c->place);
		return 0;
	}
	return cut                    ? cut
	       : r && r != -ECANCELED ? r
				      : err_set(err, -ERR_UNREACHABLE, "the master ended the call");
}

int errand_ask(struct errand *e, const struct errand_call *c, ProtobufCMessage **ret, struct err *err)
{
	return errand_feed(e, c, NULL, 0, ret, err);
}

bool errand_rest(struct errand *e, uint32_t place, int64_t ns)
{
	int64_t until_ns = clock_mono_ns() + ns;

	(void)pthread_mutex_lock(&e->lock);
	while (!e->woken && !e->ended && clock_mono_ns() < until_ns - CONNECT_NS)
		clock_cond_wait_until(&e->wake, &e->lock, until_ns - CONNECT_NS);
	(void)pthread_mutex_unlock(&e->lock);
	int cut = note(e, NULL, true);
	if (!cut)
		channel_connect(e->masters, place);
	return cut != -ECANCELED;
}

static void cut_short(struct errand *e, bool *flag)
{
	(void)pthread_mutex_lock(&e->lock);
	*flag = true;
	if (e->stream)
		rpc_stream_cancel(e->stream);
	(void)pthread_cond_broadcast(&e->wake);
	(void)pthread_mutex_unlock(&e->lock);
}

void errand_wake(struct errand *e)
{
	cut_short(e, &e->woken);
}

void errand_end(struct errand *e)
{
	cut_short(e, &e->ended);
}
