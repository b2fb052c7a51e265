/*
 * base - what all parts of the write path share: the identity of a volume, its threads, and the way to wait.
 *
 * The parts are, from the lowest: base, client, staging, delegation, mirror, file and upload. Each keeps its state to itself,
 * and calls a higher one only through struct volume_hooks. A lock is held while waiting for a disk or the network only where its
 * declaration says so.
 */
#ifndef CACHE_NODE_WRITE_BASE_BASE_H
#define CACHE_NODE_WRITE_BASE_BASE_H

#include <pthread.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/profile/profile.h"
#include "cache-node/write/volume.h"
#include "common/base/cancel.h"
#include "common/base/clock.h"
#include "common/base/id_set.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/namespace/extents.h"
#include "common/source/blocking.h"

#define STALL_TIMEOUT_NS   (30 * NS_PER_S)  /* without progress */
#define OUTAGE_TIMEOUT_NS  (900 * NS_PER_S) /* the same where a caller is to outlast a failing store */
#define UPLOADS_MIN        40u  /* at once, of which one scope gets four fifths; on a large node ... */
#define UPLOADS_MAX        320u /* ... that grows up to this */
#define STREAMED_PARTS_MIN 16u  /* at once */

struct content;
struct stream;
struct wait;

/* Background work. Each job runs every ten minutes, soon after it has failed, and on request; never twice at once. */
enum volume_job {
	JOB_COLLECT,
	JOB_REPAIR,
	JOB_SCRUB,
	JOB_TIDY,
	JOB_REPORT_HOLDS,
	JOB_CHECKPOINT,
	JOB_MAKE_SPARES,
	JOB_TAKE_OVER,
	JOB_SPILL,
	JOB_SHED,
	JOB_EVICT, /* only in a Cache volume */
	JOB_COUNT
};

struct volume_hooks {
	int (*jobs[JOB_COUNT])(struct volume *v);
	/* Another node wants to write the file @id. */
	void (*recall)(struct volume *v, uint64_t id);
	/* Another node wants a lock on the file @id. */
	void (*recall_locks)(struct volume *v, uint64_t id, uint64_t delegation);
	/* Answers @q under a delegation. If it returns 0 without a reply, the masters are to answer. */
	int (*answer)(struct volume *v, const NsRequest *q, bool is_repeated, NsReply **ret);
	/* As volume_lease_end(), for such a reply. */
	int64_t (*lease_end)(struct volume *v, uint64_t id, const NsReply *reply);
	void (*recall_delegation)(struct volume *v, uint64_t id);
	/* As delegations_have_late_log(). */
	bool (*has_late_log)(struct volume *v);
	/* As volume_import_small(). */
	int (*import)(struct volume *v, uint64_t dir, bool required, size_t entries_max);
	/* As rights_describe_directory(). */
	int (*describe)(struct volume *v, uint64_t dir);
	/* Whether a blob that no file refers to is still being read. */
	bool (*needs_blob)(struct blob_id id);
	/* As stream_note_write() and stream_close(). */
	void (*note_write)(struct stream **s, struct volume_file *f, uint64_t offset, uint64_t end,
			   bool may_start);
	void (*close_stream)(struct stream *s, struct content *c);
	/* As shortage_await_metadata(). */
	int (*await_metadata)(struct wait *w, const NsRequest *refused);
	/* As volumes_get(). */
	int (*open_volume)(struct volumes *all, struct node_dataset *d, struct volume **ret, struct err *err);
};

struct volumes {
	struct volumes_config config;
	struct staging_space *space;     /* owned */
	uint32_t boot;                   /* a hash of the boot id */
	_Atomic uint64_t unpruned_bytes; /* still reported while a stopped volume is pruned */
	_Atomic size_t leased_bytes;     /* of their lease caches */
	_Atomic size_t fetched_bytes;    /* that opens have read ahead */
	atomic_uint delegation_count;    /* that the volumes hold */
	atomic_uint upload_count;        /* of all volumes */
	atomic_bool started;             /* the mounts of a former worker have adopted their files */

	pthread_mutex_t
		salvage_lock; /* held during work on the log of a dataset without a volume; before the next */
	pthread_mutex_t lock; /* guards the next; held while a volume opens its directories */
	struct workqueue fallback; /* of the pools; started with the first volume */
	struct list list;
	uint64_t salvaging;    /* that dataset, or 0 */
	pthread_cond_t closed; /* a volume has left the list, or that work has ended */

	pthread_mutex_t table_lock; /* a leaf; guards the rest */
	struct id_set woken;        /* as in the last HeartbeatReply, like the next */
	uint32_t unwatched_groups;
	struct share_table *shares; /* owned; NULL until volumes_share_space() has run */
	struct id_set salvaged;     /* datasets without a volume whose logged blobs have their files */
	struct id_set reported;     /* see volumes_report_on() */
	uint32_t refreshed;         /* a hash of the ids whose status was last fetched, */
	int64_t refreshed_ns;       /* and when; 0 unless all were available */
};

struct volume {
	struct list link;
	atomic_uint refs;         /* of users; the list has none */
	int64_t used_ns;          /* when it last had one, or the masters wanted it open; under all->lock */
	_Atomic int64_t woken_ns; /* when a peer last said that it was passing a change on */
	_Atomic int64_t upload_failed_ns; /* when one last failed on this node */
	atomic_bool has_blamed;           /* a node for a failed upload */
	atomic_bool is_idle;              /* as of its last poll, it has no data, work or session */
	struct volumes *all;
	struct node_dataset *dataset; /* a reference */
	struct namespace_channel *channel;
	const struct volume_hooks *hooks;
	bool is_cache;
	int records_fd;          /* the directory for journals and upload records, which staging owns */
	_Atomic uint32_t format; /* of its data group, as the client knows it; 0: not yet */
	atomic_bool stopping;
	struct cancel_token cancel;    /* cancelled together with that; wakes waits for the store */
	_Atomic uint32_t upload_limit; /* from UPLOADS_MIN to UPLOADS_MAX */
	atomic_bool
		replaced; /* the masters list no dataset of its name with its namespace; only old mounts use it */
	_Atomic uint64_t
		half_moved; /* for names.c: a directory that was copied, but whose old name could not be deleted, */
	_Atomic int64_t half_moved_ns; /* and when */
	pthread_t thread;
	/* Work waits only for work in later pools. */
	struct blocking_pool watcher, refreshes, jobs, uploads, tasks, blob_syncs, heads, probes, streams,
		transfers, sender;

	/* The state of each part; owned. */
	struct volume_base *base;
	struct volume_client *client;
	struct volume_staging *staging;
	struct volume_delegations *delegations;
	struct volume_mirror *mirror;
	struct volume_files *files;
	struct volume_uploader *uploader;
};

static inline const struct dataset *volume_spec(const struct volume *v)
{
	return node_dataset_current_spec(v->dataset, NULL);
}

static inline bool volume_writes_through(const struct volume *v)
{
	return volume_spec(v)->write.mode == WRITE_THROUGH;
}

/* Whether it is a Cache volume. The spec cannot tell, because it may be that of a later Dataset of the same name. */
static inline bool volume_evicts(const struct volume *v)
{
	return v->is_cache;
}

/* ---- base.c ---- */

/* Sets up v->base and the pools. 0 or -ENOMEM; the next call is needed in both cases. */
MUST_CHECK int base_open(struct volume *v);
/* Waits for all work in the pools. */
void base_drain(struct volume *v);
/* Logs, at a bounded rate, and keeps the text for volume_name_cause(); returns -EIO. */
int volume_fail(struct volume *v, const char *message, const char *cause);
/* The name of this node; NULL until it has a certificate. */
const char *volume_node(const struct volume *v);
/* The open volume of a dataset, which may be stopping, or NULL. The caller holds all->lock. */
struct volume *volumes_find(struct volumes *all, uint64_t id);
/* Whether a dataset has an open volume. Takes all->lock. */
bool volumes_has_open(struct volumes *all, uint64_t id);
uint64_t random_id(void); /* not 0 */

/* Events in quick succession. All zero at first. */
struct write_burst {
	_Atomic int64_t last_ns;
	atomic_uint count;
};

/* Adds one, and returns their number. */
unsigned write_burst_add(struct write_burst *b);

/* ---- wait.c ---- */

/* What ends a wait early. Without an event it polls, less often as it goes on. */
enum wait_event {
	EVENT_NONE,
	EVENT_ROOM,
	EVENT_IMPORT,
	EVENT_NAME,
	EVENT_HOLDS,
	EVENT_DELEGATION,
	EVENT_UPLOADS, /* the last running upload, or the probe of the store, has ended */
	EVENT_FIRST_PATH
};

/* One caller's wait for a condition, which it tests before each wait_next(). It may change `event` and `deadline_ns`. */
struct wait {
	struct volume *volume;
	unsigned event;
	int64_t began_ns, deadline_ns; /* by clock_mono_ns() */
	uint64_t seen;                 /* the last signal that it has accounted for */
};

/* Call it before the first test, so that no signal is missed. */
struct wait wait_begin(struct volume *v, unsigned event, int64_t timeout_ns);
/* Sleeps until the condition is worth testing again, and returns 0. -ETIMEDOUT at the deadline or when the volume stops;
 * -EINTR if a signal to the caller of the current request cancels it. */
MUST_CHECK int wait_next(struct wait *w);
/* Whether wait_next() would give -EINTR for this struct wait. */
bool wait_is_canceled(void *wait);
/* The wait of a mount's caller for the store. For anyone else it ends at once. Do not copy it. */
struct outage {
	struct wait wait;
	struct source_caller storage;
	const struct source_caller
		*caller; /* for calls to the store; NULL unless this thread serves a mount */
};
void outage_begin(struct outage *o, struct volume *v);
/* Whether to try again after *@result. Sets that to -EINTR if the caller has given up. */
MUST_CHECK bool outage_retries(struct outage *o, int *result);
/* Wakes those who wait for @event. */
void wait_signal(struct volume *v, unsigned event);
/* The event that an upload or a reservation of @path has ended. */
unsigned wait_event_of_path(const char *path);
/* The caller whose request this thread is serving; NULL unless that is a mount's. */
const struct volume_waiter *volume_current_waiter(void);

/* ---- agenda.c: when the volume's thread and its jobs run next ---- */

enum agenda_step { STEP_STOP, STEP_POLL, STEP_CLAIM };

/* Has the namespace polled within @ns. */
void volume_poll_soon(struct volume *v, int64_t ns);
/* Has uploads claimed within @ns. */
void volume_claim_soon(struct volume *v, int64_t ns);
/* Counts @delta more running uploads, and returns their number. */
unsigned agenda_count_uploads(struct volume *v, int delta);
/* Counts @delta more of them as ending: they are done with the store. Returns how many are. */
unsigned agenda_count_ending(struct volume *v, int delta);
/* The uploads that count against volume.upload_limit: all but as many ending ones. */
unsigned agenda_busy_uploads(struct volume *v);
/* Blocks the volume's thread until it has something to do. */
enum agenda_step agenda_next(struct volume *v, bool may_claim);
/* Has @job run after the next poll, once it has rested. */
void job_request(struct volume *v, enum volume_job job);
/* Has it run now, or again as soon as it ends. */
void job_run_now(struct volume *v, enum volume_job job);
bool job_is_running(struct volume *v, enum volume_job job);
/* Starts the jobs that are due. Returns whether a requested one still has to wait. */
bool jobs_start_due(struct volume *v);

#endif
