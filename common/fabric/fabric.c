#include "common/fabric/fabric.h"

#include <errno.h>
#include <rdma/fabric.h>
#include <rdma/fi_cm.h>
#include <rdma/fi_domain.h>
#include <rdma/fi_endpoint.h>
#include <rdma/fi_errno.h>
#include <rdma/fi_rma.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "common/base/clock.h"
#include "common/base/mem.h"

#define SPIN_NS   (2 * NS_PER_MS)  /* without a wait object: of busy polling after the last activity */
#define POLL_NS   NS_PER_MS        /* then between polls; also between attempts to post a write */
#define TICK_NS   (10 * NS_PER_MS) /* with a wait object: between polls, because it misses connection events */
#define READS_MAX 16               /* of the completion queue in one turn of the loop */

_Static_assert(sizeof(struct fi_context2) <= sizeof((struct fabric_write){0}).provider_context,
	       "the provider's context fits");

struct fabric {
	struct loop *loop;
	const struct fi_info *info;
	struct fid_fabric *fabric;
	struct fid_domain *domain;
	struct fid_av *peers;
	struct fid_cq *completions;
	struct fid_ep *endpoint;
	struct fabric_address address;
	struct loop_watch watch; /* of the completion queue; EFA has no descriptor to wait on */
	struct loop_timer poll;
	struct list waiting; /* writes that the provider has not accepted, as while it connects */
	size_t posted;       /* writes that it has accepted and not completed */
	long expected;       /* see fabric_expect() */
	int64_t active_ns;
};

/* libfabric's own codes start at FI_ERRNO_OFFSET; the others are errno values. */
static int errno_of(ssize_t code)
{
	return code > -FI_ERRNO_OFFSET && code < 0 ? (int)code : -EIO;
}

static int explain(struct err *err, ssize_t code, const char *what)
{
	return err_set(err, errno_of(code), "%s: %s (libfabric error %zd)", what, err_text(errno_of(code)),
		       -code);
}

static void poll_soon(struct fabric *f)
{
	f->active_ns = loop_now_ns(f->loop);
	loop_timer_set(f->loop, &f->poll, f->active_ns);
}

static ssize_t post(struct fabric *f, struct fabric_write *w)
{
	const struct iovec source = {w->bytes, w->len};
	const struct fi_rma_iov target = {.addr = w->target.address, .len = w->len, .key = w->target.key};
	void *descriptor = fi_mr_desc(w->source->handle);
	const struct fi_msg_rma message = {.msg_iov = &source,
					   .desc = &descriptor,
					   .iov_count = 1,
					   .addr = w->peer,
					   .rma_iov = &target,
					   .rma_iov_count = 1,
					   .context = w};

	return fi_writemsg(f->endpoint, &message, FI_COMPLETION | FI_DELIVERY_COMPLETE);
}

static void fail(struct fabric_write *w, ssize_t code)
{
	struct err err = {0};

	(void)explain(&err, code, "an RDMA write failed");
	w->done(w, err.text);
}

/* A write to a peer that cannot be reached does not hold up those behind it. */
static void post_waiting(struct fabric *f)
{
	struct list due;

	list_init(&due);
	list_splice(&due, &f->waiting);
	while (!list_empty(&due)) {
		struct fabric_write *w = LIST_ENTRY(due.next, struct fabric_write, link);
		ssize_t r = post(f, w);
		list_remove(&w->link);
		if (r == -FI_EAGAIN)
			list_push_back(&f->waiting, &w->link);
		else if (r)
			fail(w, r);
		else
			f->posted++;
	}
}

/* Returns whether there was any. Reading also lets a provider that runs in software do its work. */
static bool read_completions(struct fabric *f)
{
	struct fi_cq_entry entries[16];
	struct fi_cq_err_entry failure = {0};
	ssize_t n = fi_cq_read(f->completions, entries, LENGTH(entries));

	for (ssize_t i = 0; i < n; i++) {
		struct fabric_write *w = entries[i].op_context;
		f->posted--;
		w->done(w, NULL);
	}
	if (n != -FI_EAVAIL || fi_cq_readerr(f->completions, &failure, 0) != 1)
		return n > 0;
	if (failure.op_context) {
		f->posted--;
		fail(failure.op_context, -failure.err);
	}
	return true;
}

static int64_t next_poll_ns(struct fabric *f)
{
	int64_t now_ns = loop_now_ns(f->loop);
	struct fid *queue = &f->completions->fid;
	bool can_wait = f->watch.fd >= 0;

	if (can_wait && fi_trywait(f->fabric, &queue, 1) == -FI_EAGAIN)
		return now_ns;
	if (!f->posted && !f->expected && list_empty(&f->waiting))
		return LOOP_NEVER;
	if (can_wait)
		return now_ns + (list_empty(&f->waiting) ? TICK_NS : POLL_NS);
	return now_ns - f->active_ns < SPIN_NS ? now_ns : now_ns + POLL_NS;
}

static void progress(struct fabric *f)
{
	post_waiting(f);
	for (int i = 0; i < READS_MAX && read_completions(f); i++) {
		f->active_ns = loop_now_ns(f->loop);
		post_waiting(f);
	}
	loop_timer_set(f->loop, &f->poll, next_poll_ns(f));
}

static void on_ready(struct loop_watch *w, uint32_t events)
{
	(void)events;
	progress(CONTAINER_OF(w, struct fabric, watch));
}

static void on_poll(struct loop_timer *t)
{
	progress(CONTAINER_OF(t, struct fabric, poll));
}

void fabric_write(struct fabric *f, struct fabric_write *w)
{
	CHECK(w->source->handle);
	list_push_back(&f->waiting, &w->link);
	poll_soon(f);
}

bool fabric_withdraw(struct fabric_write *w)
{
	bool waits = !list_empty(&w->link);

	list_remove(&w->link);
	return waits;
}

void fabric_expect(struct fabric *f, int change)
{
	f->expected += change;
	CHECK(f->expected >= 0);
	if (change > 0 && (f->expected == change || f->watch.fd < 0))
		poll_soon(f);
}

int fabric_register(struct fabric *f, uint8_t *bytes, size_t len, enum fabric_access access,
		    struct fabric_region *ret, struct err *err)
{
	const struct fi_domain_attr *domain = f->info->domain_attr;
	struct fid_mr *region = NULL;
	uint64_t key = 0; /* for providers that let the application choose; it must not be guessed */

	if (getrandom(&key, sizeof key, 0) != sizeof key)
		return err_set(err, -EIO, "cannot draw a memory key");
	if (domain->mr_key_size && domain->mr_key_size < sizeof key)
		key >>= 8 * (sizeof key - domain->mr_key_size);
	int r = fi_mr_reg(f->domain, bytes, len, access == FABRIC_TARGET ? FI_REMOTE_WRITE : FI_WRITE, 0, key,
			  0, &region, NULL);
	if (r)
		return explain(err, r,
			       "cannot register memory for RDMA; check the memlock limit (ulimit -l)");
	*ret = (struct fabric_region){
		region, {domain->mr_mode & FI_MR_VIRT_ADDR ? (uintptr_t)bytes : 0, fi_mr_key(region)}};
	return 0;
}

/* Every libfabric object starts with its struct fid. */
static void close_object(void *object)
{
	if (object)
		(void)fi_close(object); /* nothing can be done about a failure */
}

void fabric_unregister(struct fabric_region *region)
{
	close_object(region->handle);
	region->handle = NULL;
}

const struct fabric_address *fabric_own_address(const struct fabric *f)
{
	return &f->address;
}

int fabric_add_peer(struct fabric *f, const struct fabric_address *address, uint64_t *ret, struct err *err)
{
	fi_addr_t peer = FI_ADDR_NOTAVAIL;

	if (strcmp(address->provider, f->address.provider) != 0)
		return err_set(err, -EPROTO, "the nodes use different libfabric providers, %s and %s",
			       address->provider, f->address.provider);
	if (address->len != f->address.len || fi_av_insert(f->peers, address->bytes, 1, &peer, 0, NULL) != 1)
		return err_set(err, -EPROTO, "the RDMA addresses of the nodes are of different kinds");
	*ret = peer;
	return 0;
}

static int open_completions(struct fabric *f)
{
	struct fi_cq_attr attr = {.format = FI_CQ_FORMAT_CONTEXT, .wait_obj = FI_WAIT_FD};
	int fd = -1;

	if (fi_cq_open(f->domain, &attr, &f->completions, NULL) == 0 &&
	    fi_control(&f->completions->fid, FI_GETWAIT, &fd) == 0)
		return loop_watch(f->loop, &f->watch, fd, EPOLLIN);
	close_object(TAKE(f->completions));
	attr.wait_obj = FI_WAIT_NONE;
	return fi_cq_open(f->domain, &attr, &f->completions, NULL);
}

static int open_endpoint(struct fabric *f, const struct fabric_devices *devices, struct fi_info *info)
{
	size_t len = sizeof f->address.bytes;

	int r = devices->open_fabric(info->fabric_attr, &f->fabric, NULL);
	if (!r)
		r = fi_domain(f->fabric, info, &f->domain, NULL);
	if (!r)
		r = fi_av_open(f->domain, &(struct fi_av_attr){.type = FI_AV_TABLE}, &f->peers, NULL);
	if (!r)
		r = open_completions(f);
	if (!r)
		r = fi_endpoint(f->domain, info, &f->endpoint, NULL);
	if (!r)
		r = fi_ep_bind(f->endpoint, &f->peers->fid, 0);
	if (!r)
		r = fi_ep_bind(f->endpoint, &f->completions->fid, FI_TRANSMIT | FI_RECV);
	if (!r)
		r = fi_enable(f->endpoint);
	if (!r)
		r = fi_getname(&f->endpoint->fid, f->address.bytes, &len);
	f->address.len = (uint8_t)len;
	return r;
}

int fabric_open(const struct fabric_devices *devices, size_t index, struct loop *loop, struct fabric **ret,
		struct err *err)
{
	struct fi_info *info = devices->infos[index % devices->count];
	CLEANUP(fabric_close) struct fabric *f = mem_calloc(1, sizeof *f);
	char what[128];

	if (!f)
		return err_set(err, -ENOMEM, "out of memory");
	f->loop = loop;
	f->info = info;
	memcpy(f->address.provider, devices->provider, sizeof f->address.provider);
	list_init(&f->waiting);
	loop_watch_init(&f->watch, on_ready);
	loop_timer_init(&f->poll, on_poll);
	int r = open_endpoint(f, devices, info);
	if (r) {
		(void)snprintf(what, sizeof what, "cannot open the RDMA device %s", info->domain_attr->name);
		return explain(err, r, what);
	}
	poll_soon(f);
	*ret = TAKE(f);
	return 0;
}

struct fabric *fabric_close(struct fabric *f)
{
	if (!f)
		return NULL;
	loop_unwatch(f->loop, &f->watch);
	loop_timer_set(f->loop, &f->poll, LOOP_NEVER);
	close_object(f->endpoint);
	close_object(f->completions);
	close_object(f->peers);
	close_object(f->domain);
	close_object(f->fabric);
	return mem_free(f);
}
