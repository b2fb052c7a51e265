/*
 * Locks. The masters arbitrate them, and this node renews those of its handles. During a burst of requests for one file,
 * the masters delegate its locks to this node (docs/design/leases.md#delegated-locks).
 *
 * The end of such a delegation:
 * - Another node asks for a lock, or tests one: the delegate gets a notice and returns its table. The other node waits for that,
 *   also in a call that must not block.
 * - An idle second, ten seconds in all, the last close, or over 48 locks: the delegate returns the table.
 * - A recall, or a refusal: the next delegation needs twice the burst, so nodes that take turns stay with the masters.
 * - The worker is killed: the next one returns the table.
 * - The delegate is silent, or slow to publish its writes: after 5 seconds, other nodes take the file for locked. After 30 they
 *   may take the locks, and those in the table become markers when it is returned.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/write/file/lock_table.h"
#include "cache-node/write/file/private.h"
#include "common/base/mem.h"
#include "common/message.h"

#define RENEWED_MAX ((size_t)4096) /* handles in one request */

#define DELEGATION_NS  (NS_LEASE_NS / 3) /* it ends long before another node could take the locks */
#define IDLE_NS        NS_PER_S
#define RECALL_WAIT_NS (5 * NS_PER_S) /* after that, the delegate's node counts as holding the lock */
#define RECALLS_MAX    8u

/* ---- the handles of a file ---- */

static struct lock_holder *find_holder(const struct volume_file *f, uint64_t handle)
{
	for (size_t i = 0; i < f->holder_count; i++)
		if (f->holders[i].handle == handle)
			return &f->holders[i];
	return NULL;
}

static int add_holder(struct volume_file *f, uint64_t handle)
{
	LOCK_GUARD(&f->volume->files->lock);
	if (find_holder(f, handle))
		return 0;
	struct lock_holder *holders = mem_resize(f->holders, f->holder_count + 1, sizeof *holders);
	if (!holders)
		return -ENOMEM;
	f->holders = holders;
	f->volume->files->locked_files += !f->holder_count;
	holders[f->holder_count++] = (struct lock_holder){.handle = handle};
	return 0;
}

/* Removes @handle, or with 0 all that have lost nothing. */
static void remove_holders(struct volume_file *f, uint64_t handle)
{
	size_t kept = 0;

	LOCK_GUARD(&f->volume->files->lock);
	for (size_t i = 0; i < f->holder_count; i++)
		if (handle ? f->holders[i].handle != handle : f->holders[i].lost)
			f->holders[kept++] = f->holders[i];
	f->volume->files->locked_files -= f->holder_count && !kept;
	f->holder_count = kept;
}

static void note_lost(struct volume_file *f, uint64_t handle)
{
	(void)pthread_mutex_lock(&f->volume->files->lock);
	struct lock_holder *h = find_holder(f, handle);
	bool is_news = h && !h->lost;
	if (h)
		f->has_lost_lock = h->lost = true;
	(void)pthread_mutex_unlock(&f->volume->files->lock);
	if (is_news)
		(void)volume_fail(
			f->volume, "a file lock was lost",
			"this node did not renew it for 30 s; writes to the file fail here until its holder closes it");
}

int volume_adopt_locks(struct volume_file *f, uint64_t handle)
{
	return add_holder(f, handle);
}

bool volume_has_locks(struct volume_file *f)
{
	return f->holder_count != 0;
}

bool volume_lock_is_lost(struct volume_file *f, uint64_t handle)
{
	if (!f->has_lost_lock)
		return false;
	LOCK_GUARD(&f->volume->files->lock);
	const struct lock_holder *h = find_holder(f, handle);
	return h && h->lost;
}

/* ---- renewing ---- */

/* A list of handles for a request. */
struct holder_list {
	NsLock *items, **pointers; /* owned */
	size_t count;
};

static void cleanup_holder_list(struct holder_list *l)
{
	(void)mem_free(l->items);
	(void)mem_free(l->pointers);
}

/* Adds those of @f, under volume_files.lock. */
static int list_holders(const struct volume_file *f, struct holder_list *l)
{
	NsLock *items =
		f->holder_count ? mem_resize(l->items, l->count + f->holder_count, sizeof *items) : l->items;

	if (f->holder_count && !items)
		return -ENOMEM;
	l->items = items;
	for (size_t i = 0; items && i < f->holder_count; i++)
		items[l->count++] = (NsLock){NS_INIT(lock), .inode = f->id, .handle = f->holders[i].handle};
	return 0;
}

static int finish_list(struct holder_list *l)
{
	l->pointers = l->count ? mem_calloc(l->count, sizeof(NsLock *)) : NULL;
	for (size_t i = 0; l->pointers && i < l->count; i++)
		l->pointers[i] = &l->items[i];
	return l->count && !l->pointers ? -ENOMEM : 0;
}

static int list_all_holders(struct volume *v, struct holder_list *l)
{
	int r = 0;

	LOCK_GUARD(&v->files->lock);
	for (size_t i = 0; i < FILE_BUCKETS; i++)
		list_for_each (at, &v->files->buckets[i].files)
			r = r ? r : list_holders(LIST_ENTRY(at, struct volume_file, link), l);
	return r ? r : finish_list(l);
}

bool locks_are_held(const struct volume *v)
{
	return v->files->locked_files != 0;
}

void locks_renew_all(struct volume *v)
{
	CLEANUP(holder_list) struct holder_list all = {0};

	if (!v->files->locked_files || list_all_holders(v, &all) != 0)
		return;
	for (size_t done = 0; done < all.count; done += RENEWED_MAX) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		const NsRequest q = {NS_REQUEST(RENEW), .locks = all.pointers + done,
				     .n_locks = MIN(all.count - done, RENEWED_MAX)};
		if (volume_send(v, NULL, q, &reply) != 0)
			return; /* there are five more attempts before anything expires */
		for (size_t i = 0; i < reply->n_locks; i++) {
			CLEANUP(file_put) struct volume_file *f = file_get(v, reply->locks[i]->inode, false);
			const NsLock *l = reply->locks[i];

			if (f && l->type != NS_LOCK(DELEGATED))
				note_lost(f, l->handle);
			else if (f && l->handle != f->lock_delegation)
				locks_recall(v, f->id, l->handle);
		}
	}
}

/* Handles that are known to have lost their locks count too: one may have begun this write before that became known. */
static int send_with_handles(struct volume_file *f, NsRequest q, NsReply **ret)
{
	CLEANUP(holder_list) struct holder_list own = {0};

	(void)pthread_mutex_lock(&f->volume->files->lock);
	int r = list_holders(f, &own);
	(void)pthread_mutex_unlock(&f->volume->files->lock);
	if (r || (r = finish_list(&own)) != 0)
		return r;
	q.locks = own.pointers;
	q.n_locks = own.count;
	return volume_send(f->volume, NULL, q, ret);
}

int file_send_acquire(struct volume_file *f, NsRequest q, NsReply **ret)
{
	int r = send_with_handles(f, q, ret);

	if (r == -ENOLCK)
		locks_renew_all(f->volume);
	return r == -ENOLCK ? -EIO : r;
}

/* ---- delegations; all under `locking` ---- */

/* The locks come from the table's file, so this works for a former worker's delegation too. It is repeated after a failure.
 * Returns whether this node holds any, or -errno. */
static int return_locks(struct volume_file *f, uint64_t delegation)
{
	struct volume *v = f->volume;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsLocks *all = NULL;

	if (delegation == f->lock_delegation) {
		f->lock_table = lock_table_free(f->lock_table);
		f->lock_delegation = 0;
	}
	int r = lock_table_read(v->records_fd, f->id, delegation, &all);
	if (!r)
		r = volume_send(v, NULL,
				(NsRequest){NS_REQUEST(RETURN_LOCKS), .inode = f->id, .lease = delegation,
					    .closed = all != NULL, .locks = all ? all->locks : NULL,
					    .n_locks = all ? all->n_locks : 0},
				&reply);
	(void)message_free((ProtobufCMessage *)all);
	if (r) {
		v->files->has_no_former_journals = false;
		return r;
	}
	for (size_t i = 0; i < reply->n_locks; i++)
		note_lost(f, reply->locks[i]->handle);
	lock_table_delete(v->records_fd, f->id, delegation);
	return reply->count != 0;
}

static void back_off(struct volume_file *f)
{
	f->lock_recalls = MIN(f->lock_recalls + 1, RECALLS_MAX);
	f->lock_burst.count = 0;
}

/* If that fails after the grant, the next request or renewal learns of the delegation and returns it. */
static void delegate_if_busy(struct volume_file *f)
{
	struct volume *v = f->volume;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (write_burst_add(&f->lock_burst) <= v->all->config.burst_files << f->lock_recalls ||
	    f->lock_table || v->all->config.without_delegation ||
	    !ns_format_has(v->format, NS_DELEGATED_LOCKS))
		return;
	uint64_t delegation = random_id();
	int64_t asked_ns = clock_boot_ns();

	if (send_with_handles(f,
			      (NsRequest){NS_REQUEST(DELEGATE_LOCKS), .inode = f->id, .lease = delegation,
					  .count = LOCK_TABLE_MAX / 2},
			      &reply) != 0 ||
	    lock_table_new(v->records_fd, f->id, delegation, reply->locks, reply->n_locks, &f->lock_table) !=
		    0) {
		back_off(f);
		return;
	}
	f->lock_table->until_ns = asked_ns + DELEGATION_NS;
	f->locks_used_ns = clock_mono_ns();
	f->lock_delegation = delegation;
	volume_poll_soon(v, IDLE_NS);
}

static void run_lock_work(struct work_item *work)
{
	CLEANUP(file_put) struct volume_file *f = CONTAINER_OF(work, struct volume_file, lock_work);

	LOCK_GUARD(&f->locking);
	(void)pthread_mutex_lock(&f->volume->files->lock);
	f->has_lock_work = false;
	uint64_t delegation = atomic_exchange(&f->returning_locks, 0);
	(void)pthread_mutex_unlock(&f->volume->files->lock);
	if (delegation == f->lock_delegation && clock_mono_ns() - f->locks_used_ns < IDLE_NS)
		back_off(f);
	if (return_locks(f, delegation) == 0 && !f->lock_table)
		remove_holders(f, 0);
}

static void schedule_return(struct volume_file *f, uint64_t delegation)
{
	ASSERT_LOCKED(&f->volume->files->lock);
	f->returning_locks = delegation;
	if (f->has_lock_work)
		return;
	f->has_lock_work = true;
	f->refs++;
	f->lock_work.run = run_lock_work;
	blocking_pool_add(&f->volume->tasks, &f->lock_work);
}

void locks_recall(struct volume *v, uint64_t id, uint64_t delegation)
{
	CLEANUP(file_put) struct volume_file *f = delegation ? file_get(v, id, true) : NULL;

	if (!f)
		return;
	LOCK_GUARD(&v->files->lock);
	schedule_return(f, delegation);
}

void file_tend_locks(struct volume_file *f)
{
	uint64_t delegation = f->lock_delegation;

	if (delegation && clock_mono_ns() - f->locks_used_ns >= IDLE_NS)
		schedule_return(f, delegation);
	else if (delegation)
		volume_poll_soon(f->volume, IDLE_NS);
}

/* ---- requests ---- */

static int report_conflict(const NsLock *l, bool is_local, NsLock *ret)
{
	*ret = (NsLock){.type = l->type,
			.flock = l->flock,
			.owner = l->owner,
			.handle = l->handle,
			.first = l->first,
			.last = l->last,
			.pid = is_local ? l->pid : 0};
	return -EAGAIN;
}

/* As the masters would. 1 if the table cannot answer. */
static int ask_table(struct volume_file *f, const NsRequest *q, NsLock lock, NsLock *ret_conflict)
{
	struct lock_table *t = f->lock_table;

	if (clock_boot_ns() >= t->until_ns)
		return 1;
	f->locks_used_ns = clock_mono_ns();
	if (q->closed)
		return lock_table_close(t, lock.handle) != 0;
	const NsLock *conflict = lock_table_conflict(t, &lock);
	int r = conflict ? report_conflict(conflict, true, ret_conflict) : 0;

	if (!ns_is_mutation(q) || (conflict && !lock.flock))
		return r;
	if (conflict) /* a failed conversion of flock(2) releases the lock */
		lock.type = NS_LOCK(UNLOCKED);
	return lock_table_set(t, lock) != 0 ? 1 : r;
}

/* 0 when a request that has met @delegate is worth repeating; -EAGAIN if that is silent. */
static int await_delegate(struct volume_file *f, const NsLock *delegate, struct wait *w)
{
	if (strcmp(delegate->node, volume_node(f->volume)) == 0)
		return MIN(return_locks(f, delegate->handle), 0);
	int r = delegate->handle == f->silent_delegation ? -ETIMEDOUT : wait_next(w);

	if (r != -ETIMEDOUT)
		return r;
	f->silent_delegation = delegate->handle;
	return -EAGAIN;
}

static int ask_masters(struct volume_file *f, NsRequest q, NsLock lock, NsLock *ret_conflict)
{
	struct volume *v = f->volume;

	lock.base.descriptor = NS_TYPE(lock);
	q.inode = f->id;
	q.locks = &(NsLock *){&lock};
	q.n_locks = 1;
	for (struct wait w = wait_begin(v, EVENT_NONE, RECALL_WAIT_NS);;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;

		q.exclusive = client_contact_ns(v) >= NS_LEASE_NS;
		int r = volume_send(v, NULL, q, &reply);
		if (r == -ESTALE)
			note_lost(f, lock.handle);
		if (r)
			return r == -ESTALE ? -EIO : r == -EOPNOTSUPP ? -ENOLCK : r;
		const NsLock *l = reply->n_locks ? reply->locks[0] : NULL;

		if (l && l->type == NS_LOCK(DELEGATED)) {
			*ret_conflict =
				(NsLock){.type = NS_LOCK(EXCLUSIVE), .flock = lock.flock, .last = INT64_MAX};
			if ((r = await_delegate(f, l, &w)) != 0)
				return r;
			*ret_conflict = (NsLock){0};
			continue;
		}
		if (ns_is_mutation(&q) && !reply->count)
			remove_holders(f, 0);
		return l ? report_conflict(l, strcmp(l->node, volume_node(v)) == 0, ret_conflict) : 0;
	}
}

static int ask(struct volume_file *f, NsRequest q, NsLock lock, NsLock *ret_conflict)
{
	ASSERT_LOCKED(&f->locking);
	int r = f->lock_table ? ask_table(f, &q, lock, ret_conflict) : 1;

	if (r <= 0 || (f->lock_table && (r = return_locks(f, f->lock_delegation)) < 0))
		return r;
	return ask_masters(f, q, lock, ret_conflict);
}

int volume_test_lock(struct volume_file *f, NsLock lock, NsLock *ret_conflict)
{
	LOCK_GUARD(&f->locking);
	return ask(f, (NsRequest){NS_REQUEST(TEST_LOCK)}, lock, ret_conflict);
}

/* The next sync or close reports it if the writes are lost. */
static void publish_before_unlock(struct volume_file *f)
{
	if (f->dirty_ns || !file_is_loaded(f))
		(void)!volume_publish(f);
	f->unlocked = true;
}

/* Whoever takes over a lock ends the lease of its holder. So one that a delegation has issued must be in the logs first.
 * The request for a later lease names the handle itself, and acquire() sees to one that is under way. */
static int add_holder_of_lease(struct volume_file *f, uint64_t handle)
{
	bool is_new = !find_holder(f, handle);
	int r = add_holder(f, handle);

	if (!r && is_new && f->lease && (r = delegation_sync(f->volume, f->id)) != 0)
		remove_holders(f, handle);
	return r;
}

int volume_lock(struct volume_file *f, NsLock lock, NsLock *ret_conflict)
{
	bool takes = lock.type != NS_LOCK(UNLOCKED);

	LOCK_GUARD(&f->locking);
	if (!takes && (!f->holder_count || (f->only_flock && !lock.flock)))
		return 0;
	f->only_flock = lock.flock && (f->only_flock || !f->holder_count);
	if (lock.type != NS_LOCK(EXCLUSIVE) && f->holder_count)
		publish_before_unlock(f);
	int r = takes ? add_holder_of_lease(f, lock.handle) : 0;
	if (r || (r = ask(f, (NsRequest){NS_REQUEST(LOCK)}, lock, ret_conflict)) != 0 || !takes)
		return r;
	delegate_if_busy(f);
	r = file_is_loaded(f) ? file_revalidate(f) : file_load(f);
	return r == -ESTALE ? 0 : r;
}

void volume_unlock_handle(struct volume_file *f, uint64_t handle)
{
	NsLock unused;

	LOCK_GUARD(&f->locking);
	if (!find_holder(f, handle))
		return;
	publish_before_unlock(f);
	/* If this fails, they are no longer renewed, and expire. */
	(void)ask(f, (NsRequest){NS_REQUEST(LOCK), .closed = true}, (NsLock){.handle = handle}, &unused);
	remove_holders(f, handle);
	if (f->lock_table && !f->holder_count) /* nothing would renew the delegation */
		(void)return_locks(f, f->lock_delegation);
}
