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

#define SPIN_NS  (2 * NS_PER_MS)  /* without a wait object: of busy polling after the last activity */
#define POLL_NS  NS_PER_MS        /* then between polls; also between attempts to post a write */
#define TICK_NS  (10 * NS_PER_MS) /* with a wait object: between polls, because it misses connection events */
#define DRAIN_NS (100 * NS_PER_MS) /* for which a broken endpoint may complete its writes to other peers */
#define READS_MAX 16               /* of the completion queue in one turn of the loop */

static_assert(sizeof(struct fi_context2) <= sizeof((struct fabric_write){0}).provider_context,
	      "the provider's context fits");

struct endpoint {
	struct fabric *fabric;
	struct fid_cq *completions;
	struct fid_ep *handle;   /* NULL: it is closed */
	struct loop_watch watch; /* of the completion queue; EFA has no descriptor to wait on */
};

/* After a failed write, ofi_rxm keeps the broken connection for good, and its peer refuses a second one from the same address. So
 * writes have an endpoint of their own, which is then replaced, while the address that others write to stays. Other providers
 * get a single endpoint: EFA binds no second one to an address vector. */
struct fabric {
	struct loop *loop;
	struct fi_info *info;
	struct fid_fabric *fabric;
	struct fid_domain *domain;
	struct fid_av *peers;
	struct endpoint target, replaceable;
	struct endpoint *writer;       /* one of those */
	struct fabric_address address; /* of `target` */
	struct loop_timer poll;
	struct list waiting; /* writes that the provider has not accepted, as while it connects */
	struct list posted;  /* writes that it has accepted and not completed */
	long expected;       /* see fabric_expect() */
	int64_t active_ns;
	int64_t broken_ns; /* since when `writer` is to be replaced; 0: it is not */
};

static int open_endpoint(struct fabric *f, struct endpoint *e);
static void close_endpoint(struct endpoint *e);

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

	CHECK(f->writer->handle);
	return fi_writemsg(f->writer->handle, &message, FI_COMPLETION | FI_DELIVERY_COMPLETE);
}

static void note_broken(struct fabric *f)
{
	if (!f->broken_ns && f->writer == &f->replaceable)
		f->broken_ns = loop_now_ns(f->loop);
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

	if (f->broken_ns)
		return;
	list_init(&due);
	list_splice(&due, &f->waiting);
	while (!list_empty(&due)) {
		struct fabric_write *w = LIST_ENTRY(due.next, struct fabric_write, link);
		ssize_t r = post(f, w);
		list_remove(&w->link);
		w->posted = r == 0;
		if (!r || r == -FI_EAGAIN) {
			list_push_back(r ? &f->waiting : &f->posted, &w->link);
			continue;
		}
		note_broken(f); /* a connection that could not be started stays in that state */
		fail(w, r);
	}
}

static void complete(struct fabric_write *w, ssize_t code)
{
	list_remove(&w->link);
	if (code)
		fail(w, code);
	else
		w->done(w, NULL);
}

/* Returns whether there was any. Reading also lets a provider that runs in software do its work. */
static bool read_completions(struct fabric *f, struct endpoint *e)
{
	struct fi_cq_entry entries[16];
	struct fi_cq_err_entry failure = {0};
	ssize_t n = e->handle ? fi_cq_read(e->completions, entries, LENGTH(entries)) : 0;

	for (ssize_t i = 0; i < n; i++)
		complete(entries[i].op_context, 0);
	if (n != -FI_EAVAIL || fi_cq_readerr(e->completions, &failure, 0) != 1)
		return n > 0;
	if (e != f->writer)
		return true;
	note_broken(f);
	if (failure.op_context)
		complete(failure.op_context, failure.err ? -failure.err : -EIO);
	return true;
}

/* If the new endpoint cannot be opened, that is tried again after DRAIN_NS while writes wait. */
static void replace_writer(struct fabric *f)
{
	bool drained = f->writer->handle && list_empty(&f->posted);

	if (!f->broken_ns || (!drained && loop_now_ns(f->loop) - f->broken_ns < DRAIN_NS))
		return;
	close_endpoint(f->writer);
	while (!list_empty(&f->posted))
		complete(LIST_ENTRY(f->posted.next, struct fabric_write, link), -ECANCELED);
	f->broken_ns = open_endpoint(f, f->writer) ? loop_now_ns(f->loop) : 0;
}

static bool has_events(struct fabric *f, struct endpoint *e)
{
	struct fid *queue = e->watch.fd >= 0 ? &e->completions->fid : NULL;

	return queue && fi_trywait(f->fabric, &queue, 1) == -FI_EAGAIN;
}

static int64_t next_poll_ns(struct fabric *f)
{
	int64_t now_ns = loop_now_ns(f->loop);

	if (has_events(f, &f->target) || has_events(f, &f->replaceable))
		return now_ns;
	if (list_empty(&f->posted) && !f->expected && list_empty(&f->waiting))
		return LOOP_NEVER;
	if (f->target.watch.fd >= 0)
		return now_ns + (list_empty(&f->waiting) ? TICK_NS : POLL_NS);
	return now_ns - f->active_ns < SPIN_NS ? now_ns : now_ns + POLL_NS;
}

static void progress(struct fabric *f)
{
	if (f->writer != &f->target)
		(void)read_completions(f, &f->target);
	replace_writer(f);
	post_waiting(f);
	for (int i = 0; i < READS_MAX && read_completions(f, f->writer); i++) {
		f->active_ns = loop_now_ns(f->loop);
		post_waiting(f);
	}
	loop_timer_set(f->loop, &f->poll, next_poll_ns(f));
}

static void on_ready(struct loop_watch *w, uint32_t events)
{
	(void)events;
	progress(CONTAINER_OF(w, struct endpoint, watch)->fabric);
}

static void on_poll(struct loop_timer *t)
{
	progress(CONTAINER_OF(t, struct fabric, poll));
}

void fabric_write(struct fabric *f, struct fabric_write *w)
{
	CHECK(w->source->handle);
	w->posted = false;
	list_push_back(&f->waiting, &w->link);
	poll_soon(f);
}

bool fabric_withdraw(struct fabric_write *w)
{
	if (!w->posted)
		list_remove(&w->link);
	return !w->posted;
}

void fabric_expect(struct fabric *f, int change)
{
	f->expected += change;
	CHECK(f->expected >= 0);
	if (change > 0 && (f->expected == change || f->target.watch.fd < 0))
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

static int open_completions(struct fabric *f, struct endpoint *e)
{
	struct fi_cq_attr attr = {.format = FI_CQ_FORMAT_CONTEXT, .wait_obj = FI_WAIT_FD};
	int fd = -1;

	if (fi_cq_open(f->domain, &attr, &e->completions, NULL) == 0 &&
	    fi_control(&e->completions->fid, FI_GETWAIT, &fd) == 0)
		return loop_watch(f->loop, &e->watch, fd, EPOLLIN);
	close_object(TAKE(e->completions));
	attr.wait_obj = FI_WAIT_NONE;
	return fi_cq_open(f->domain, &attr, &e->completions, NULL);
}

/* The device touches no buffer of its writes afterwards. */
static void close_endpoint(struct endpoint *e)
{
	loop_unwatch(e->fabric->loop, &e->watch);
	close_object(TAKE(e->handle));
	close_object(TAKE(e->completions));
}

/* 0 or a code of libfabric. */
static int open_endpoint(struct fabric *f, struct endpoint *e)
{
	int r = open_completions(f, e);

	if (!r)
		r = fi_endpoint(f->domain, f->info, &e->handle, NULL);
	if (!r)
		r = fi_ep_bind(e->handle, &f->peers->fid, 0);
	if (!r)
		r = fi_ep_bind(e->handle, &e->completions->fid, FI_TRANSMIT | FI_RECV);
	if (!r)
		r = fi_enable(e->handle);
	if (r)
		close_endpoint(e);
	return r;
}

static int open_device(struct fabric *f, const struct fabric_devices *devices)
{
	size_t len = sizeof f->address.bytes;

	int r = devices->open_fabric(f->info->fabric_attr, &f->fabric, NULL);
	if (!r)
		r = fi_domain(f->fabric, f->info, &f->domain, NULL);
	if (!r)
		r = fi_av_open(f->domain, &(struct fi_av_attr){.type = FI_AV_TABLE}, &f->peers, NULL);
	if (!r)
		r = open_endpoint(f, &f->target);
	if (!r && f->writer != &f->target)
		r = open_endpoint(f, f->writer);
	if (!r)
		r = fi_getname(&f->target.handle->fid, f->address.bytes, &len);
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
	list_init(&f->posted);
	f->target.fabric = f->replaceable.fabric = f;
	f->writer = strstr(f->address.provider, "ofi_rxm") ? &f->replaceable : &f->target;
	loop_watch_init(&f->target.watch, on_ready);
	loop_watch_init(&f->replaceable.watch, on_ready);
	loop_timer_init(&f->poll, on_poll);
	int r = open_device(f, devices);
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
	loop_timer_set(f->loop, &f->poll, LOOP_NEVER);
	close_endpoint(&f->replaceable);
	close_endpoint(&f->target);
	close_object(f->peers);
	close_object(f->domain);
	close_object(f->fabric);
	return mem_free(f);
}
