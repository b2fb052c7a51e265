#include "metadata/master/master.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/master/way_back.h"
#include "metadata/ca/desk.h"
#include "metadata/ca/store.h"
#include "metadata/chunk/depot.h"
#include "metadata/master/entrance.h"
#include "metadata/master/figures.h"
#include "metadata/master/service.h"
#include "metadata/node/group0.h"
#include "metadata/node/member.h"
#include "metadata/shard/shards.h"
#include "metadata/state/state.h"

#define REFRESH_NS   (10 * NS_PER_S) /* between two looks at the files of the identity */
#define HAND_OVER_NS (3 * NS_PER_S)  /* for another master to take over; more than an election takes */
#define EXPIRES_S    3600            /* then a certificate that nobody replaced is worth a warning */
#define TOKENS_A_S   100             /* nodes that join by tokens */

static const struct link_limits links = {.body_max = 4u << 20,
					 .queue_bytes_max = 16u << 20,
					 .greet_ns = 3 * NS_PER_S,
					 .frame_ns = 5 * NS_PER_S,
					 .silence_ns = 4 * NS_PER_S};

struct master {
	const struct master_config *c;
	int dir_fd;
	char folder[PATH_MAX]; /* where that is, for people at any other place */
	uint64_t number;
	struct tls *tls;
	struct loop *loop;
	struct resolver *resolver;
	struct node *node;
	struct shards *shards;
	struct group0_ticker *ticker;
	struct depot *depot;
	struct desk *desk; /* NULL: no authority */
	struct service *service;
	struct figures *figures; /* NULL: nobody asks for any */

	struct loop_watch end;
	struct loop_timer refresh;
	int64_t ends_ns; /* at the latest; LOOP_NEVER: nobody asked for it */
	uint64_t leader; /* as told in the log */
	bool belongs;    /* to the group: the same */
	bool has_warned; /* of --found alone */
	bool failed;
	int why;
	struct err *err;
};

/* ---- the disk ---- */

static int open_state(struct master *m, struct err *err)
{
	if (mkdir(m->c->state, 0700) < 0 && errno != EEXIST)
		return err_set(err, -errno, "%s: %s", m->c->state, err_text(-errno));
	m->dir_fd = open(m->c->state, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (m->dir_fd < 0 || !realpath(m->c->state, m->folder))
		return err_set(err, -errno, "%s: %s", m->c->state, err_text(-errno));
	return 0;
}

/* ---- the identity ---- */

/* Who has the authority needs nobody for a new certificate of its own. */
static void renew_own(const struct master *m, int identity_fd, struct err *err)
{
	int r = m->c->ca ? store_renew(m->c->ca, identity_fd, clock_wall_ns() / NS_PER_S, err) : 0;

	if (r < 0)
		log_write(LOG_DEBUG, "cannot renew this master's certificate",
			  LOG_STR("why", err_words(err, r)), NULL);
}

static int open_identity(struct master *m, struct err *err)
{
	CLEANUP(fd_close) int fd = open(m->c->identity, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int r = fd < 0 ? err_set(err, -errno, "%s: %s", m->c->identity, err_text(-errno)) : 0;

	if (!r) {
		renew_own(m, fd, NULL); /* a master may have been away for days */
		r = tls_new(fd, &m->tls, err);
	}
	if (r)
		return err_wrap(err, r, "the identity");
	const struct tls_name self = tls_self(m->tls);
	char *end;
	m->number = strtoull(self.name, &end, 10);
	if (self.role == TLS_MASTER && m->number && m->number <= MEMBER_NUMBER_MAX && !*end)
		return 0;
	char uri[TLS_URI_MAX];
	tls_name_format(&self, uri);
	return err_set(
		err, -EINVAL,
		"the certificate is for %.200s; that of a master is for spiffe://DOMAIN/master/NUMBER, 1 to 65535",
		uri);
}

static void refresh(void *owner)
{
	const struct master *m = owner;
	CLEANUP(fd_close) int fd = open(m->c->identity, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct err err = {0};

	if (fd >= 0)
		renew_own(m, fd, &err); /* its words are told below when it matters */
	int r = tls_refresh(m->tls, &err);

	int64_t left_s = tls_expiry_s(m->tls) - clock_wall_ns() / NS_PER_S;
	if (r > 0)
		log_write(LOG_INFO, "loaded a new certificate", LOG_INT("seconds", left_s), NULL);
	else if (left_s < EXPIRES_S)
		log_write(left_s > 0 ? LOG_WARN : LOG_ERROR, "the certificate must be replaced",
			  LOG_INT("seconds", left_s),
			  LOG_STR("why", err.text[0] ? err.text : "no new certificate was found"), NULL);
	else if (r < 0)
		log_write(LOG_WARN, "cannot load the identity files", LOG_STR("why", err.text), NULL);
}

static void on_refresh(struct loop_timer *t)
{
	struct master *m = CONTAINER_OF(t, struct master, refresh);

	loop_timer_set(m->loop, t, loop_now_ns(m->loop) + REFRESH_NS);
	refresh(m);
}

/* ---- work ---- */

/* Makes an empty disk that of a member. */
static int prepare_disk(struct master *m, struct err *err)
{
	const struct entrance_config c = {m->c, m->tls, m->number, m->dir_fd, m->end.fd, refresh, m};
	struct member is;
	int r = member_read(m->dir_fd, &is, err);

	if (r != -ENOENT)
		return r;
	*err = (struct err){0};
	/* It is not empty, and must not say so: its vote would be given away, or another group be founded. */
	if (faccessat(m->dir_fd, "log", F_OK, 0) == 0)
		return err_set(
			err, -ERR_CORRUPT,
			"%s has a log but no file \"member\"; restore it, or empty the directory to rejoin",
			m->c->state);
	return entrance_pass(&c, err);
}

static void on_failed(void *owner, int why, const struct err *err)
{
	struct master *m = owner;

	m->failed = true;
	m->why = err_set(m->err, why, "%s", err_words(err, why));
}

static int start_node(struct master *m, struct err *err)
{
	uint64_t times =
		MAX(m->c->snapshot_entries / MASTER_SNAPSHOT_ENTRIES, 1); /* the log grows with them */
	const struct node_config c = {
		.loop = m->loop,
		.tls = m->tls,
		.resolver = m->resolver,
		.machine = &group0_machine,
		.links = &links,
		.dir_fd = m->dir_fd,
		.address = m->c->address,
		.listen = m->c->listen,
		.raft = {.election_ns = NS_PER_S,
			 .heartbeat_ns = 100 * NS_PER_MS,
			 .log_entries_max = (uint32_t)times << 17,
			 .entry_bytes_max = STATE_ENTRY_MAX,
			 .log_bytes_max = times * (64u << 20),
			 .uncommitted_bytes_max = 16u << 20,
			 .message_bytes_max = 256u << 10,
			 .inflight_max = RAFT_INFLIGHT_MAX,
			 .inflight_bytes_max = 4u << 20},
		.segment_bytes = m->c->segment_bytes ? m->c->segment_bytes : MASTER_SEGMENT_BYTES,
		.snapshot_entries = times * MASTER_SNAPSHOT_ENTRIES,
		.snapshot_bytes = times * (8u << 20),
		.snapshot_segments = 2,
		.bytes_a_second = 64u << 20,
		.retry_min_ns = 50 * NS_PER_MS,
		.retry_max_ns = NS_PER_S,
		.seed = member_draw(),
		.failed = on_failed,
		.owner = m,
	};

	int r = node_new(&c, &m->node, err);
	return r ? r
		 : shards_new(m->node, &c, (struct shards_policy){m->c->hold_format, m->c->metadata_limit},
			      &m->shards);
}

static int start_depot(struct master *m, struct err *err)
{
	const struct depot_config c = {.loop = m->loop,
				       .node = m->node,
				       .dir_fd = m->dir_fd,
				       .seed = member_draw(),
				       .failed = on_failed,
				       .owner = m};

	return depot_new(&c, &m->depot, err);
}

static int64_t read_wall(void *arg)
{
	(void)arg;
	return clock_wall_ns();
}

static void on_end(struct loop_watch *w, uint32_t events)
{
	struct master *m = CONTAINER_OF(w, struct master, end);
	char signal[128]; /* of a signalfd; an eventfd gives 8 bytes */

	(void)events;
	(void)!read(w->fd, signal, sizeof signal);
	if (m->ends_ns != LOOP_NEVER) {
		m->ends_ns = 0;
		return;
	}
	m->ends_ns = loop_now_ns(m->loop) + HAND_OVER_NS;
	uint64_t to = service_hand_over(m->service);
	log_write(LOG_INFO, "ends", LOG_INT("leads-next", to), NULL);
	if (!to && node_status(m->node).raft.role == RAFT_LEADER)
		m->ends_ns = loop_now_ns(m->loop); /* there is nobody to take over */
}

static int start(struct master *m, int end_fd, struct err *err)
{
	int r = loop_new(NULL, &m->loop);

	if (!r)
		r = loop_watch(m->loop, &m->end, end_fd, EPOLLIN);
	if (!r)
		r = resolver_new(m->loop, &m->resolver);
	if (r)
		return err_set(err, r, "%s", err_text(r));
	r = open_identity(m, err);
	if (!r && m->c->metrics)
		r = figures_new(m->c->metrics, m->tls, &m->figures, err);
	if (!r)
		r = open_state(m, err);
	if (!r && m->c->hold_format)
		r = shards_check_held_format(m->dir_fd, err);
	if (!r)
		r = prepare_disk(m, err);
	if (!r)
		r = start_node(m, err);
	if (!r)
		r = start_depot(m, err);
	if (!r && group0_ticker_new(m->loop, m->node, read_wall, NULL, &m->ticker) != 0)
		r = err_set(err, -ENOMEM, "out of memory");
	const struct desk_config d = {.dir = m->c->ca,
				      .listen = m->c->certify,
				      .tls = m->tls,
				      .life_s = STORE_LIFE_S,
				      .a_second = TOKENS_A_S,
				      .beside_api = true,
				      .nodes = m->c->nodes,
				      .operators = m->c->operators,
				      .pool = m->c->pool,
				      .kubernetes = m->c->kubernetes};
	if (!r && m->c->ca)
		r = desk_new(&d, &m->desk, err);
	const struct service_config c = {.loop = m->loop,
					 .node = m->node,
					 .shards = m->shards,
					 .keeper = m->depot ? depot_keeper(m->depot) : NULL,
					 .dir_fd = m->dir_fd,
					 .folder = m->folder,
					 .tls = m->tls,
					 .desk = m->desk,
					 .listen = m->c->api,
					 .hold_format = m->c->hold_format,
					 .kubernetes = m->c->kubernetes};
	if (!r)
		r = service_new(&c, &m->service, err);
	if (!r)
		loop_timer_set(m->loop, &m->refresh, loop_now_ns(m->loop) + REFRESH_NS);
	return r;
}

static void stop(struct master *m)
{
	m->figures = figures_free(m->figures);
	m->service = service_free(m->service);
	m->desk = desk_free(m->desk);
	m->depot = depot_free(m->depot);
	m->ticker = group0_ticker_free(m->ticker);
	m->shards = shards_free(m->shards);
	m->node = node_free(m->node);
	m->resolver = resolver_free(m->resolver);
	if (m->loop) {
		loop_timer_set(m->loop, &m->refresh, LOOP_NEVER);
		loop_unwatch(m->loop, &m->end);
	}
	m->loop = loop_free(m->loop);
	m->tls = tls_free(m->tls);
	m->dir_fd = fd_close(m->dir_fd);
}

static void tell_group(struct master *m)
{
	const struct node_status is = node_status(m->node);
	bool belongs = false;

	if (m->figures)
		figures_note(m->figures, &is, shards_health(m->shards));
	for (uint32_t i = 0; i < is.members.count; i++)
		belongs = belongs || is.members.m[i].id == is.raft.id;
	belongs = belongs || !shards_agree(m->shards, m->number, false);
	if (m->belongs && !belongs)
		log_write(LOG_WARN, "this master was removed from the group and can be stopped",
			  LOG_INT("master", m->number), NULL);
	m->belongs = belongs;
	if (is.members.count > 1 && m->c->found && !m->c->join[0] && !m->has_warned) {
		m->has_warned = true;
		log_write(
			LOG_WARN,
			"if its disk were lost, this master would create a second group; list the others with --join",
			NULL);
	}
	if (is.raft.leader == m->leader)
		return;
	m->leader = is.raft.leader;
	log_write(LOG_INFO, m->leader ? "leader elected" : "no leader",
		  LOG_INT("master", member_number(m->leader)), LOG_INT("term", is.raft.term), NULL);
}

/* Whether this master was asked to end, and nobody needs it any more or it took too long. */
static bool is_over(struct master *m)
{
	if (m->ends_ns == LOOP_NEVER)
		return false;
	return loop_now_ns(m->loop) >= m->ends_ns ||
	       (!shards_hand_over(m->shards) && node_status(m->node).raft.role != RAFT_LEADER &&
		!service_is_busy(m->service));
}

static void tell_way_back(const struct master *m)
{
	char way[WAY_BACK_MAX];
	const char *how = way_back_from(m->number, m->folder, way);

	log_write(
		LOG_ERROR,
		"restore a backup, or accept the loss and recover from the master with the longest intact log",
		LOG_STR("how", how), NULL);
}

/* Until it is over, or can go on no more. */
static int work(struct master *m)
{
	int r = 0;

	log_write(LOG_INFO, "serves", LOG_INT("master", m->number), LOG_STR("address", m->c->address),
		  LOG_STR("api", m->c->api), NULL);
	while (!r && !m->failed && !is_over(m)) {
		r = loop_turn(m->loop, loop_now_ns(m->loop) + NS_PER_S);
		shards_turn(m->shards);
		service_turn(m->service);
		tell_group(m);
	}
	if (m->failed && node_status(m->node).beyond_repair)
		tell_way_back(m);
	return m->failed ? m->why : r;
}

int master_run(const struct master_config *c, int end_fd, struct err *err)
{
	struct err words = {0};
	struct master m = {.c = c, .dir_fd = -1, .ends_ns = LOOP_NEVER, .err = &words};

	loop_watch_init(&m.end, on_end);
	loop_timer_init(&m.refresh, on_refresh);
	int r = start(&m, end_fd, &words);
	if (r == -ECANCELED) /* while it waited to join */
		r = 0;
	else if (!r)
		r = work(&m);
	stop(&m);
	return r ? err_set(err, r, "%s", err_words(&words, r)) : 0;
}
