/* Passing files through: the mounter is played by the test, so that it can be slow, hang, or refuse. */
#include <poll.h>
#include <sys/un.h>

#include "cache-node/fuse/readonly/test_rig.h"
#include "common/base/clock.h"
#include "common/fuse_kernel.h"

#define BACKING_ID 7

struct fake {
	struct rig *rig;
	char socket[PATH_MAX];
	int listener, stop[2];
	pthread_t thread;
	pthread_mutex_t lock; /* guards all below */
	pthread_cond_t changed;
	bool hang;
	int hold_at; /* from that BACKING_OPEN on none is answered; 0: all are */
	int refuse;  /* answer to BACKING_OPEN, when not 0 */
	int not_yet; /* so many BACKING_CLOSE are answered with EAGAIN */
	int opens, closes;
	int32_t last_closed;
};

static void answer(struct fake *f, const struct mounter_request *q, struct mounter_reply *r)
{
	pthread_mutex_lock(&f->lock);
	if (q->op == MOUNTER_BACKING_OPEN) {
		f->opens++;
		r->status = f->refuse;
		r->value = BACKING_ID + (uint64_t)f->opens - 1;
	} else if (q->op == MOUNTER_BACKING_CLOSE && f->not_yet) {
		f->not_yet--;
		r->status = -EAGAIN;
	} else if (q->op == MOUNTER_BACKING_CLOSE) {
		f->closes++;
		f->last_closed = (int32_t)q->arg;
	}
	pthread_cond_broadcast(&f->changed);
	while (f->hang || (q->op == MOUNTER_BACKING_OPEN && f->hold_at && f->opens >= f->hold_at))
		pthread_cond_wait(&f->changed, &f->lock);
	pthread_mutex_unlock(&f->lock);
}

static bool serve(struct fake *f, int peer)
{
	struct mounter_request q;
	struct mounter_reply r = {.version = MOUNTER_VERSION};
	int in[FD_PASS_MAX];
	size_t count;

	if (fd_recv(peer, &q, sizeof q, in, &count) != (ssize_t)sizeof q)
		return false;
	for (size_t i = 0; i < count; i++)
		fd_close(in[i]);
	r.sequence = q.sequence;
	answer(f, &q, &r);
	return fd_send(peer, &r, sizeof r, NULL, 0) == 0;
}

static void *fake_main(void *arg)
{
	struct fake *f = arg;
	int peer = -1;

	for (;;) {
		struct pollfd p[] = {{.fd = f->stop[0], .events = POLLIN},
				     {.fd = peer < 0 ? f->listener : peer, .events = POLLIN}};
		(void)poll(p, 2, -1);
		if (p[0].revents)
			break;
		if (peer < 0)
			peer = accept4(f->listener, NULL, NULL, SOCK_CLOEXEC);
		else if (!serve(f, peer))
			peer = fd_close(peer);
	}
	fd_close(peer);
	return NULL;
}

static struct fake *fake_new(void)
{
	struct fake *f = calloc(1, sizeof *f);
	struct sockaddr_un a = {.sun_family = AF_UNIX};

	f->rig = rig_new();
	static const char *const large[] = {"small", "other"}; /* enough to be passed through */
	for (size_t i = 0; i < LENGTH(large); i++) {
		int fd = openat(f->rig->data_fd, large[i], O_WRONLY | O_CLOEXEC);
		assert_int_equal(ftruncate(fd, 200000), 0);
		fd_close(fd);
	}
	snprintf(f->socket, sizeof f->socket, "%s/mounter.sock", f->rig->dir);
	assert_true(strlen(f->socket) < sizeof a.sun_path);
	memcpy(a.sun_path, f->socket, strlen(f->socket) + 1);
	f->listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
	assert_int_equal(bind(f->listener, (struct sockaddr *)&a, sizeof a), 0);
	assert_int_equal(listen(f->listener, 4), 0);
	assert_int_equal(pipe2(f->stop, O_CLOEXEC), 0);
	pthread_mutex_init(&f->lock, NULL);
	pthread_cond_init(&f->changed, NULL);
	assert_int_equal(pthread_create(&f->thread, NULL, fake_main, f), 0);
	return f;
}

static void set_hang(struct fake *f, bool hang)
{
	pthread_mutex_lock(&f->lock);
	f->hang = hang;
	pthread_cond_broadcast(&f->changed);
	pthread_mutex_unlock(&f->lock);
}

static void set_refuse(struct fake *f, int status)
{
	pthread_mutex_lock(&f->lock);
	f->refuse = status;
	pthread_mutex_unlock(&f->lock);
}

static int count_opens(struct fake *f)
{
	pthread_mutex_lock(&f->lock);
	int n = f->opens;
	pthread_mutex_unlock(&f->lock);
	return n;
}

/* While the mounter hangs, each call that waits for it leaves one connection in the backlog. */
static int count_waiting_calls(struct fake *f)
{
	int count = 0;

	for (struct pollfd p = {.fd = f->listener, .events = POLLIN}; poll(&p, 1, 0) > 0; count++)
		fd_close(accept4(f->listener, NULL, NULL, SOCK_CLOEXEC));
	return count;
}

static void fake_free(struct fake *f)
{
	set_hang(f, false);
	fd_close(f->stop[1]);
	pthread_join(f->thread, NULL);
	fd_close(f->stop[0]);
	fd_close(f->listener);
	rig_free(f->rig);
	free(f);
}

static int object(struct kernel *k, const struct manifest_found *entry, struct cache_object **ret)
{
	struct fake *f = k->ctx;

	return rig_get(f->rig, entry, ret);
}

static const char *const files[] = {"a=1", "big=2:67108864", "few=3:5", "other=3:200000", "small=3:200000"};

static struct kernel *session(int64_t open_wait_ns)
{
	struct fake *f = fake_new();
	struct kernel_config c = {
		.object = object, .ctx = f, .features = SHM_PASSTHROUGH, .open_wait_ns = open_wait_ns};

	assert_int_equal(mounter_client_new(f->socket, &c.mounter), 0);
	struct kernel *k = kernel_new(files, LENGTH(files), &c);
	k->ignores_notices = true; /* pages of a file that is passed through now are dropped */
	return k;
}

/* A session whose file "small" is complete. */
static int setup(void **state)
{
	struct kernel *k = session(0);
	struct fake *f = k->ctx;
	struct fuse_read_in in = {.size = 4096};
	uint8_t reply[8192];
	uint64_t node;
	size_t len;

	in.fh = open_file(k, "small", &node);
	assert_int_equal(ask(k, FUSE_READ, node, &in, sizeof in, reply, &len), 0);
	assert_int_equal(len, 4096);
	struct fuse_release_in release = {.fh = in.fh};
	assert_int_equal(ask(k, FUSE_RELEASE, node, &release, sizeof release, reply, &len), 0);
	rig_wait_complete(f->rig);
	*state = k;
	return 0;
}

static int teardown(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct mounter_client *mounter = k->mounter;

	kernel_free(k);
	mounter_client_free(mounter);
	fake_free(f);
	return 0;
}

/* Opens a file: whether it is passed through, and with which id. */
static int32_t open_named(struct kernel *k, const char *name, uint64_t *ret_node, uint64_t *ret_fh)
{
	struct fuse_entry_out e = {0};
	struct fuse_open_in in = {0};
	struct fuse_open_reply out;
	uint8_t reply[8192];
	size_t len;

	assert_int_equal(lookup(k, 1, name, &e), 0);
	assert_int_equal(ask(k, FUSE_OPEN, e.nodeid, &in, sizeof in, reply, &len), 0);
	assert_int_equal(len, sizeof out);
	memcpy(&out, reply, sizeof out);
	*ret_node = e.nodeid;
	*ret_fh = out.fh;
	return out.open_flags & FOPEN_PASSTHROUGH ? out.backing_id : 0;
}

static int32_t open_small(struct kernel *k, uint64_t *ret_node, uint64_t *ret_fh)
{
	return open_named(k, "small", ret_node, ret_fh);
}

static void release(struct kernel *k, uint64_t node, uint64_t fh)
{
	struct fuse_release_in in = {.fh = fh};
	uint8_t reply[8192];
	size_t len;

	assert_int_equal(ask(k, FUSE_RELEASE, node, &in, sizeof in, reply, &len), 0);
}

/* Waits for the first close: which id it was. */
static int32_t wait_closed(struct fake *f)
{
	pthread_mutex_lock(&f->lock);
	while (!f->closes)
		pthread_cond_wait(&f->changed, &f->lock);
	int32_t id = f->last_closed;
	pthread_mutex_unlock(&f->lock);
	return id;
}

static void a_complete_file_is_registered_once_and_closed_with_its_last_open(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	uint64_t node, first, second;

	assert_int_equal(open_small(k, &node, &first), BACKING_ID);
	assert_int_equal(open_small(k, &node, &second), BACKING_ID);
	assert_int_equal(count_opens(f), 1);
	release(k, node, first);
	release(k, node, second);
	assert_int_equal(wait_closed(f), BACKING_ID);
}

static void a_file_that_is_opened_again_at_once_costs_the_mounter_nothing(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	uint64_t node, fh;

	for (int i = 0; i < 3; i++) {
		assert_int_equal(open_small(k, &node, &fh), BACKING_ID);
		release(k, node, fh);
	}
	assert_int_equal(wait_closed(f), BACKING_ID);
	assert_int_equal(count_opens(f), 1);
	assert_int_equal(open_small(k, &node, &fh), BACKING_ID + 1); /* the first is gone */
	release(k, node, fh);
}

static void a_file_that_was_closed_a_moment_ago_may_be_evicted(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct fuse_read_in in = {.size = 4096};
	uint8_t reply[8192];
	uint64_t node, freed;
	size_t len;

	assert_int_equal(open_small(k, &node, &in.fh), BACKING_ID);
	release(k, node, in.fh);
	struct manifest_found entry = {.e = {.path = "small", .path_len = 5, .size = 200000}};
	struct cache_object *o;
	assert_int_equal(rig_get(f->rig, &entry, &o), 0);
	assert_int_equal(cache_object_state(o), CACHE_COMPLETE);
	f->rig->session = k->session;
	assert_int_equal(cache_evict(o, false, &freed), 0);
	cache_put(o);
	assert_int_equal(wait_closed(f), BACKING_ID);
	assert_int_equal(open_small(k, &node, &in.fh), 0);
	assert_int_equal(ask(k, FUSE_READ, node, &in, sizeof in, reply, &len), 0);
	assert_int_equal(len, 4096);
	release(k, node, in.fh);
}

static void hold(struct fake *f, int at)
{
	pthread_mutex_lock(&f->lock);
	f->hold_at = at;
	pthread_cond_broadcast(&f->changed);
	pthread_mutex_unlock(&f->lock);
}

static void wait_asked(struct fake *f, int opens)
{
	pthread_mutex_lock(&f->lock);
	while (f->opens < opens)
		pthread_cond_wait(&f->changed, &f->lock);
	pthread_mutex_unlock(&f->lock);
}

/* Takes the next reply. Whether it is one to an OPEN, which is in @ret then, and not to a RELEASE. */
static bool receive_open(struct kernel *k, struct fuse_open_reply *ret)
{
	uint8_t buf[8192];
	struct fuse_out_header h;

	do {
		assert_true(receive(k->kernel, buf, sizeof buf) > 0);
		memcpy(&h, buf, sizeof h);
	} while (!h.unique);
	assert_int_equal(h.error, 0);
	if (h.len == sizeof h)
		return false;
	memcpy(ret, buf + sizeof h, sizeof *ret);
	return true;
}

/* Two open the file at once, and the one has closed it when the mounter answers the other. Whether the second asked, too, before
 * the first was answered, is up to the threads: both must go well. */
static void of_two_that_open_a_file_at_once_both_may_close_it_at_once(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct fuse_entry_out e = {0};
	struct fuse_open_in in = {0};
	uint8_t buf[8192];
	uint64_t node, fh;

	assert_int_equal(lookup(k, 1, "small", &e), 0);
	hold(f, 1);
	for (int i = 0; i < 2; i++) {
		size_t n = make_request(k, buf, FUSE_OPEN, e.nodeid, &in, sizeof in);
		assert_int_equal(send(k->kernel, buf, n, 0), n);
	}
	wait_asked(f, 1);
	hold(f, 2);
	struct fuse_open_reply first = {0}, second = {0};
	assert_true(receive_open(k, &first));
	struct fuse_release_in closing = {.fh = first.fh};
	size_t len = make_request(k, buf, FUSE_RELEASE, e.nodeid, &closing, sizeof closing);
	assert_int_equal(send(k->kernel, buf, len, 0), len);
	bool needed_no_mounter = receive_open(k, &second);
	hold(f, 0);
	assert_int_equal(receive_open(k, &second), !needed_no_mounter);
	assert_int_equal(open_small(k, &node, &fh), second.backing_id); /* else the kernel says EIO */
	release(k, node, fh);
	release(k, node, second.fh);
	assert_int_equal(open_small(k, &node, &fh), second.backing_id);
	release(k, node, fh);
}

static void the_id_of_a_file_that_the_kernel_forgets_is_closed_at_once(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct fuse_forget_in in = {.nlookup = 100};
	uint8_t buf[8192];
	uint64_t node, fh;

	assert_int_equal(open_small(k, &node, &fh), BACKING_ID);
	release(k, node, fh);
	size_t n = make_request(k, buf, FUSE_FORGET, node, &in, sizeof in);
	assert_int_equal(send(k->kernel, buf, n, 0), n);
	assert_int_equal(wait_closed(f), BACKING_ID);
}

static void ids_that_a_former_worker_kept_are_closed_by_its_successor(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	uint64_t node, fh;

	assert_int_equal(open_small(k, &node, &fh), BACKING_ID);
	release(k, node, fh);
	detach(k);
	k->ended = false;
	open_pair(k);
	attach(k, NULL);
	swallow_init(k);
	assert_int_equal(wait_closed(f), BACKING_ID);
	assert_int_equal(open_small(k, &node, &fh), BACKING_ID + 1);
	release(k, node, fh);
}

/* The last close of a file that is given up at once, while the mounter cannot close ids. */
static void close_in_vain(struct kernel *k)
{
	struct fake *f = k->ctx;
	struct manifest_found entry = {.e = {.path = "small", .path_len = 5, .size = 200000}};
	struct cache_object *o;
	uint64_t node, fh;

	assert_int_equal(open_small(k, &node, &fh), BACKING_ID);
	assert_int_equal(rig_get(f->rig, &entry, &o), 0);
	session_object_spoiled(k->session, cache_object_hash(o));
	cache_put(o);
	pthread_mutex_lock(&f->lock);
	f->not_yet = 1;
	pthread_mutex_unlock(&f->lock);
	release(k, node, fh);
}

static void an_id_that_could_not_be_closed_does_not_stay_on_a_mount_that_is_idle(void **state)
{
	struct kernel *k = *state;

	close_in_vain(k);
	assert_int_equal(wait_closed(k->ctx), BACKING_ID);
}

static void an_id_that_could_not_be_closed_is_not_lost_with_its_worker(void **state)
{
	struct kernel *k = *state;

	close_in_vain(k);
	detach(k);
	k->ended = false;
	open_pair(k);
	attach(k, NULL);
	swallow_init(k);
	assert_int_equal(wait_closed(k->ctx), BACKING_ID);
}

static void who_opened_a_file_while_the_mounter_was_away_does_not_keep_others_in_cached_mode(void **state)
{
	struct kernel *k = *state;
	uint64_t held_node, held, node, fh;

	set_refuse(k->ctx, -EAGAIN);
	assert_int_equal(open_small(k, &held_node, &held), 0);
	set_refuse(k->ctx, 0);
	while (!open_small(k, &node, &fh)) {
		release(k, node, fh);
		(void)usleep(10000);
	}
	assert_true(node != held_node);
	release(k, node, fh);
	release(k, held_node, held);
}

static void a_file_of_few_bytes_costs_the_mounter_nothing(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct fuse_read_in in = {.size = 4096};
	struct cache_stats stats;
	uint8_t reply[8192];
	uint64_t node, fh;
	size_t len;

	int fd = openat(f->rig->data_fd, "few", O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
	assert_int_equal(fd_write_full(fd, "hello", 5), 0);
	fd_close(fd);
	assert_int_equal(open_named(k, "few", &node, &fh), 0);
	in.fh = fh;
	assert_int_equal(ask(k, FUSE_READ, node, &in, sizeof in, reply, &len), 0);
	assert_int_equal(len, 5);
	do {
		(void)usleep(1000);
		cache_stats_get(f->rig->cache, &stats);
	} while (stats.sealed < 2);
	release(k, node, fh);
	uint64_t before = node;
	assert_int_equal(open_named(k, "few", &node, &fh), 0);
	assert_int_equal(node, before); /* the kernel keeps its pages */
	release(k, node, fh);
	assert_int_equal(count_opens(f), 0);
}

static void a_refusal_is_not_asked_for_at_every_open(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	uint64_t node, fh;

	set_refuse(f, -EACCES);
	assert_int_equal(open_small(k, &node, &fh), 0);
	release(k, node, fh);
	assert_int_equal(open_small(k, &node, &fh), 0);
	release(k, node, fh);
	assert_int_equal(count_opens(f), 1);
}

static void a_file_that_is_refused_leaves_the_others_passed_through(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct fuse_read_in in = {.size = 4096};
	int32_t id = 0;
	uint8_t reply[8192];
	uint64_t node, fh;
	size_t len;

	while (!id) { /* until it is complete */
		id = open_named(k, "other", &node, &fh);
		in.fh = fh;
		if (!id)
			assert_int_equal(ask(k, FUSE_READ, node, &in, sizeof in, reply, &len), 0);
		release(k, node, fh);
	}
	(void)wait_closed(f); /* so that the next open asks for it again */
	int asked = count_opens(f);
	set_refuse(f, -ELOOP); /* it lies on an overlay */
	assert_int_equal(open_small(k, &node, &fh), 0);
	release(k, node, fh);
	set_refuse(f, 0);
	assert_true(open_named(k, "other", &node, &fh) > 0);
	release(k, node, fh);
	assert_int_equal(open_small(k, &node, &fh), 0);
	release(k, node, fh);
	assert_int_equal(count_opens(f), asked + 2);
}

static void a_file_that_a_new_mounter_does_not_know_yet_is_passed_through_later(void **state)
{
	enum { OPENS = 100 };
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	uint64_t node, fh;
	int32_t id = 0;

	set_refuse(f, -EAGAIN);
	for (int i = 0; i < OPENS; i++) {
		assert_int_equal(open_small(k, &node, &fh), 0);
		release(k, node, fh);
	}
	assert_in_range(count_opens(f), 1, OPENS / 2); /* not each open asks */
	set_refuse(f, 0);
	while (!id) {
		id = open_small(k, &node, &fh);
		release(k, node, fh);
		(void)usleep(10000);
	}
}

static void a_mounter_that_hangs_costs_one_open_a_second_and_names_nothing(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct fuse_entry_out e = {0};
	struct fuse_open_in in = {0};
	struct fuse_open_reply out;
	uint8_t buf[8192];
	uint64_t fh, node;

	set_hang(f, true);
	assert_int_equal(lookup(k, 1, "small", &e), 0);
	size_t n = make_request(k, buf, FUSE_OPEN, e.nodeid, &in, sizeof in);
	uint64_t opening = k->unique;
	assert_int_equal(send(k->kernel, buf, n, 0), n);
	pthread_mutex_lock(&f->lock);
	while (f->opens < 1)
		pthread_cond_wait(&f->changed, &f->lock);
	pthread_mutex_unlock(&f->lock);
	/* The open is with the mounter. Another file is opened and closed, which needs the same lock. */
	uint64_t other;
	fh = open_file(k, "a", &other);
	release(k, other, fh);
	assert_true(receive(k->kernel, buf, sizeof buf) > 0); /* the open, after all */
	struct fuse_out_header h;
	memcpy(&h, buf, sizeof h);
	assert_int_equal(h.unique, opening);
	assert_int_equal(h.error, 0);
	memcpy(&out, buf + sizeof h, sizeof out);
	assert_false(out.open_flags & FOPEN_PASSTHROUGH);
	release(k, e.nodeid, out.fh);
	/* Then nobody waits for it, for a while. */
	assert_in_range(count_waiting_calls(f), 0, 1);
	for (int i = 0; i < 20; i++) {
		assert_int_equal(open_small(k, &node, &fh), 0);
		release(k, node, fh);
	}
	assert_int_equal(count_waiting_calls(f), 0);
	assert_int_equal(count_opens(f), 1);
}

static void a_mounter_that_hangs_while_an_id_is_closed_holds_up_nobody(void **state)
{
	struct kernel *k = *state;
	struct fake *f = k->ctx;
	struct fuse_entry_out e = {0};
	uint64_t node, fh;

	assert_int_equal(open_small(k, &node, &fh), BACKING_ID);
	set_hang(f, true);
	release(k, node, fh);
	(void)wait_closed(f); /* it was asked, and does not answer */
	for (int i = 0; i < 20; i++)
		assert_int_equal(lookup(k, 1, "a", &e), 0);
	assert_int_equal(open_small(k, &node, &fh), 0);
	release(k, node, fh);
	assert_in_range(count_waiting_calls(f), 0, 2); /* the open, and the close once more */
}

/* ---- opens that wait ---- */

static int setup_patient(void **state)
{
	*state = session(60 * NS_PER_S);
	return 0;
}

static int setup_hasty(void **state)
{
	*state = session(100 * NS_PER_MS);
	return 0;
}

static void an_open_waits_until_its_file_can_be_passed_through(void **state)
{
	struct kernel *k = *state;
	uint64_t node, fh;

	assert_int_equal(open_small(k, &node, &fh), BACKING_ID);
	release(k, node, fh);
}

static void an_open_waits_no_longer_than_it_may(void **state)
{
	struct kernel *k = *state;
	uint64_t node, fh = open_file(k, "big", &node); /* its store never answers */

	release(k, node, fh);
}

static void names_go_on_while_more_opens_wait_than_there_are_slots_and_each_can_be_interrupted(void **state)
{
	enum { OPENS = 3 * SHM_SLOTS };
	struct kernel *k = *state;
	struct fuse_entry_out e = {0};
	struct fuse_open_in in = {0};
	uint64_t waiting[OPENS];
	uint8_t buf[8192];

	assert_int_equal(lookup(k, 1, "big", &e), 0);
	for (size_t i = 0; i < OPENS; i++) {
		size_t n = make_request(k, buf, FUSE_OPEN, e.nodeid, &in, sizeof in);
		waiting[i] = k->unique;
		assert_int_equal(send(k->kernel, buf, n, 0), n);
	}
	for (int i = 0; i < 100; i++)
		assert_int_equal(lookup(k, 1, "a", &e), 0);
	for (size_t i = 0; i < OPENS; i++) {
		struct fuse_interrupt_in stop = {.unique = waiting[i]};
		struct fuse_out_header h;
		size_t n = make_request(k, buf, FUSE_INTERRUPT, 0, &stop, sizeof stop);
		assert_int_equal(send(k->kernel, buf, n, 0), n);
		assert_true(receive(k->kernel, buf, sizeof buf) >= (ssize_t)sizeof h);
		memcpy(&h, buf, sizeof h);
		assert_int_equal(h.unique, waiting[i]);
		assert_int_equal(h.error, -EINTR);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(an_open_waits_until_its_file_can_be_passed_through,
						setup_patient, teardown),
		cmocka_unit_test_setup_teardown(an_open_waits_no_longer_than_it_may, setup_hasty, teardown),
		cmocka_unit_test_setup_teardown(
			names_go_on_while_more_opens_wait_than_there_are_slots_and_each_can_be_interrupted,
			setup_patient, teardown),
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		T(a_complete_file_is_registered_once_and_closed_with_its_last_open),
		T(a_file_that_is_opened_again_at_once_costs_the_mounter_nothing),
		T(ids_that_a_former_worker_kept_are_closed_by_its_successor),
		T(a_file_that_was_closed_a_moment_ago_may_be_evicted),
		T(of_two_that_open_a_file_at_once_both_may_close_it_at_once),
		T(the_id_of_a_file_that_the_kernel_forgets_is_closed_at_once),
		T(an_id_that_could_not_be_closed_does_not_stay_on_a_mount_that_is_idle),
		T(an_id_that_could_not_be_closed_is_not_lost_with_its_worker),
		T(who_opened_a_file_while_the_mounter_was_away_does_not_keep_others_in_cached_mode),
		T(a_file_of_few_bytes_costs_the_mounter_nothing),
		T(a_refusal_is_not_asked_for_at_every_open),
		T(a_file_that_is_refused_leaves_the_others_passed_through),
		T(a_file_that_a_new_mounter_does_not_know_yet_is_passed_through_later),
		T(a_mounter_that_hangs_costs_one_open_a_second_and_names_nothing),
		T(a_mounter_that_hangs_while_an_id_is_closed_holds_up_nobody),
#undef T
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
