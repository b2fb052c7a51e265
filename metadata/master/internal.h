/*
 * What the files of the service share:
 *   service.c   a call's way from gRPC to the loop and back
 *   methods.c   all calls there are
 *   draft.c     requests that become commands
 *   writes.c    what those are answered
 *   heads.c     those that name chunks, and wait for a majority to hold them
 *   reads.c     questions about the state
 *   jobs.c      both, about jobs and schedules
 *   grants.c    both, about grants
 *   tags.c      calls that change tags
 *   authorize.c whether a pod may read a dataset, and whose a token is
 *   revoking.c  whose certificates count no more
 *   tell.c      records as messages
 *   roster.c    who was heard lately
 *   tally.c     how far nodes are with their shares of jobs
 *   reports.c   how nodes are
 *   nodes.c     heartbeats, and nodes that are lost
 *   watch.c     who is told what changes
 *   vault.c     credentials
 *   group.c     the masters themselves
 *   backups.c   all they hold, as a stream
 *   namespaces.c requests to the data groups
 *   writable.c  creation, deletion and status of writable datasets
 */
#ifndef METADATA_MASTER_INTERNAL_H
#define METADATA_MASTER_INTERNAL_H

#include <pthread.h>

#include "api/larder/v1/master.pb-c.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/capability/capability.h"
#include "common/dataset/keyring.h"
#include "common/rpc/rpc.h"
#include "metadata/backup/backup.h"
#include "metadata/chunk/keeper.h"
#include "metadata/master/draft.h"
#include "metadata/master/reports.h"
#include "metadata/master/roster.h"
#include "metadata/master/service.h"
#include "metadata/master/sync_turns.h"
#include "metadata/master/tally.h"
#include "metadata/node/group0.h"
#include "metadata/shard/shards.h"
#include "metadata/state/command.h"
#include "metadata/state/query.h"

struct ask;
struct kube_pod;
struct named;

/* Why a command was refused, in words; the answer's value follows them where it says more. */
struct refusal {
	int code;
	const char *text;
	bool with_value;
};

/* How a call is served: by one of .draft, .read, .act and .start. */
struct method {
	/* On a thread of gRPC: makes a command of the request. 0, or a negative code with words. */
	draft_maker *draft;
	/* On the loop: whether it may be proposed, by what the state does not know. 0, or a negative code with words. NULL: yes. */
	int (*admits)(const struct ask *a, struct err *err);
	/* The command was carried out: answers the call. NULL: by Empty. */
	void (*done)(struct ask *a, uint64_t value);
	const struct refusal *refusals; /* ended by code 0; NULL: none of its own */
	bool names_chunks;              /* the command is proposed when a majority holds them */

	/* On the loop, when @v is as new as the question: answers the call and returns 0, or a negative code with words. */
	int (*read)(struct ask *a, const struct state_view *v, struct err *err);

	/* On the loop: the same. -EINPROGRESS: call it again soon. */
	int (*act)(struct ask *a, struct err *err);

	/* On the loop: answers the call, or submits a->r to a Raft group. 0, or a negative code with a message. */
	int (*start)(struct ask *a, struct err *err);
};

/* A call that is not answered yet. */
struct ask {
	struct list node; /* in the mail; then on the loop, of asks or acts */
	struct service *service;
	struct rpc_call *call;
	const void *request; /* a message of the method's type; lives as long as the call */
	const struct method *method;
	struct node_request r;
	uint8_t *entry; /* of a command */
	uint32_t len;
	uint64_t session, number; /* as the command has them */
	struct draft_owner owner; /* of who sends it */
	int64_t came_ns;          /* since 1970 */
	int64_t until_ns;         /* on the loop's clock: then nobody waits any more */
	uint64_t mark;            /* of an act, for its next call */
	struct named *named;      /* of a command that names chunks; else NULL */
	struct kube_pod *pod;     /* whose token the request has, once that is known; else NULL */
	struct held_reply *held;  /* of a request to a namespace, while it waits for nodes; else NULL */
};

/* A state that watchers know, or are being told. */
struct moment {
	uint32_t refs;
	uint64_t since, index; /* between these entries nothing has changed that watchers are told */
	struct state_view *view;
};

#define KEPT_MOMENTS 64u

struct feed {
	struct moment *now;                /* NULL: nothing was applied yet */
	struct moment *kept[KEPT_MOMENTS]; /* for those who come back; the oldest first */
	uint32_t kept_count;
	int64_t kept_ns;       /* when the last was kept */
	int64_t moved_ns;      /* when .now was made */
	int64_t looked_ns;     /* when it was last decided whether to make one */
	uint64_t looked_index; /* the entry that was applied then */
	struct list current;   /* watchers that know .now */
	struct list behind;    /* that do not, and can be told */
	struct list sending;   /* whose message is on its way */
	uint32_t count;
};

/* A backup under way. */
struct backing {
	struct rpc_call *call; /* NULL: there is none, and the rest says nothing */
	struct state_view *view;
	struct backup_groups groups;
	uint64_t cluster;
	int chunks_fd;
	pthread_t thread;
	struct loop_task ended;
};

struct vault {
	uint64_t life, turn; /* of this process; rises when more is lacking */
	struct keyring held;
	struct keyring lacking; /* names and generations */
	struct list pulls, needs;
	uint32_t waiters, seconds;
	bool was_member, has_left; /* this process, of its group */
	bool look;                 /* those who pull may get something now */
	bool unsure;               /* one of them named a spec that is not known here, or not yet */
};

/* The search for namespaces that need a node. */
struct waking {
	struct wakeups *wakeups; /* owned; NULL unless this master leads */
	struct loop_timer timer;
	uint32_t group; /* that is being examined; 0: no round is under way */
	uint64_t last_namespace;
};

struct service {
	struct service_config c;
	char *address; /* as the config has it */
	struct rpc_server *server;
	struct loop_task mail_task;
	struct loop_timer second; /* of what is done about once a second */
	struct loop_timer look;   /* after acts that take a while */

	pthread_mutex_t lock; /* of the following */
	struct list mail;     /* asks that came */
	struct list sent;     /* watchers whose message was taken */
	uint32_t waiting;     /* asks that are not answered */
	uint64_t bytes;       /* of their entries */
	uint64_t refused;     /* for those two, and not logged yet */
	uint64_t strangers;   /* calls that were refused for their caller or size, and not logged yet */
	struct err stranger;  /* the last of those */
	bool closed;          /* nothing comes in any more */
	bool feed_ended;

	struct list asks, acts;
	struct list held;            /* of struct held_reply */
	_Atomic uint32_t held_count; /* these do not count as load */
	uint64_t held_progress;      /* of all sessions, when those were last looked at */
	struct loop_timer held_timer;
	uint32_t answers; /* in this turn of the loop */
	bool leads;
	struct roster *roster;
	struct tally *tally;
	struct sync_turns sync_turns;
	struct reports *reports; /* NULL: nobody has asked this leader for any */
	uint64_t reports_life;
	int64_t reports_until_ns;             /* they are wanted */
	uint64_t cut_for;                     /* the nodes that lived at the last look, as JobShare.cut_for */
	uint64_t eligibility;                 /* theirs, as JobShare.eligibility */
	bool has_cuts;                        /* the tally has shares that were cut for them */
	uint64_t member_count, newest_member; /* when removed nodes last had no pins; the second is an id */
	uint64_t dataset_room,
		counted_at_id; /* how many more there could be when that id was the next; 0: not counted */
	struct list own;       /* commands that this master found necessary, on their way into the log */
	struct feed feed;
	struct waking waking;
	struct backing backing;
	struct vault vault;
	struct kube *kube;       /* NULL: there is no API server */
	_Atomic uint32_t logins; /* calls of Identify that wait for it */
	struct capability_signer *signer;
	uint64_t revoked_generation; /* of the list that the identity has */
	uint64_t revoking_index;     /* no later entry revokes a master... */
	uint64_t revoking_term;      /* ...while this one leads in that term; 0: it is not known */
	uint64_t failed_handshakes;  /* that were logged */
};

/* ---- service.c ---- */

/* Answer the call and end @a. */
void ask_reply(struct ask *a, const ProtobufCMessage *reply);
void ask_fail(struct ask *a, int status, const struct err *err);

/* Ends @a; its call goes on as somebody else's. */
struct rpc_call *ask_release(struct ask *a);

/* Proposes the command of @a, which is among the asks. */
void ask_propose(struct ask *a);

/* Says who leads. Returns -ERR_NOT_LEADER. */
int not_leader(const struct service *s, struct err *err);

/* Explains the status of a failed node_request. Returns the code for the client. */
int say_status(const struct service *s, int status, struct err *err);

/* Whether this master leads, as far as it knows. */
bool is_leader(const struct service *s);

/* The method of a call, as rpc.h wants it. */
void service_on_call(void *ctx, struct rpc_call *call, const ProtobufCMessage *request);

/* Has the loop serve @call by @method, or ends it. @pod (may be NULL) is copied. Any thread. */
void service_ask(struct service *s, struct rpc_call *call, const void *request, const struct method *method,
		 const struct kube_pod *pod);

/* ---- methods.c ---- */

extern const struct rpc_method service_methods[];
extern const size_t service_method_count;

/* ---- writes.c ---- */

#define REFUSALS(...)                  \
	(const struct refusal[])       \
	{                              \
		__VA_ARGS__,           \
		{                      \
			0, NULL, false \
		}                      \
	}
#define NO_DATASET {-ENOENT, "there is no such dataset", false}

extern const struct method open_session, put_dataset, move_dataset, delete_dataset, put_quotas, take_lease,
	renew_lease, drop_lease, begin_build, end_build, move_head, note_version, pin_version, unpin_version,
	drop_version, register_node, leave, remove_node;

/* ---- heads.c ---- */

/* Proposes the command of @a, which is among the asks, when a majority holds the chunks that it names; or fails it. */
void heads_begin(struct ask *a);

/* Frees what that took (NULL is fine), returns NULL. */
struct named *named_free(struct named *n);

/* After each turn of the loop: goes on with those that are decided, and proposes a collection of garbage if one is wished for. */
void heads_turn(struct service *s);

/* ---- jobs.c ---- */

extern const struct method add_job, end_job, list_jobs, put_schedule, delete_schedule, schedules;

/* ---- grants.c, authorize.c ---- */

extern const struct method put_grant, delete_grant, grants, authorize, identify;

/* ---- tags.c ---- */

extern const struct method put_tag, delete_tag;

/* Whether the dataset of @record has versions that a tag could name. 1, 0 or -ENOMEM. */
MUST_CHECK int dataset_can_have_tags(const struct record *record);

/* The same for spec.volume.pin. */
MUST_CHECK int dataset_pins_pods(const struct record *record);

/* ---- revoking.c ---- */

extern const struct method revoke_holder;

/* The state may have moved on: gives its list to the identity, if that has another. */
void revoking_turn(struct service *s);

/* Of a leader: whether its identity knows of every master that is revoked, or will be by what was asked so far. */
bool revoking_is_settled(struct service *s);

/* ---- reads.c ---- */

#define PAGE_ITEMS 500u
#define PAGE_BYTES (1u << 20) /* of what items bring along; then the page ends */

/* Answers @a with @reply, wholly on the heap, or says that memory ran out. */
int ask_answer(struct ask *a, ProtobufCMessage *reply, bool good, struct err *err);

extern const struct method datasets, kept_versions, nodes, homes;

/* ---- nodes.c ---- */

extern const struct method heartbeat, share_schedule, node_reports;

/* Notes that a node has registered here. */
void node_registered(struct service *s, struct slice name, uint64_t incarnation);
/* It has shut down in order. */
void node_left(struct service *s, struct slice name, uint64_t incarnation);

/* Tells the state of nodes that were not heard for too long, and of jobs that all nodes are done with. About once a second. */
void nodes_second(struct service *s);

/* Proposes a command that this master finds necessary. Nobody hears whether it was done. */
void propose_own(struct service *s, const struct command *c);

/* Lets go of what is on its way. */
void forget_own(struct service *s);

#define HEARTBEAT_NS (5 * NS_PER_S)
#define LOST_NS      (4 * HEARTBEAT_NS)

/* ---- watch.c ---- */

extern const struct method watch;

/* A feed without watchers; and the end of all of them. */
void feed_init(struct feed *f);
void feed_done(struct service *s);

/* The state may have moved on: makes a new moment of it, and tells some of the watchers. */
void feed_turn(struct service *s);

/* A watcher's message was taken, or its client is gone. */
void feed_sent(struct service *s, struct list *watcher);

/* Lets go of watchers whose clients are gone; shows the others that somebody is here. */
void feed_second(struct service *s);

/* ---- vault.c ---- */

extern const struct method vault_put, vault_need, vault_pull;

/* An empty one, whose @life no other process of this master had; and the end of all that it holds and of who waits. */
void vault_init(struct vault *v, uint64_t life);
void vault_done(struct vault *v);

/* Answers those who wait, where there is news. */
void vault_turn(struct service *s);

/* Lets go of those whose clients are gone; and of all, once this master was removed. */
void vault_second(struct service *s);

/* ---- group.c ---- */

extern const struct method group, change_member, enter, move_leadership, take_snapshot;

/* A leader gives the vote to a disk that has taken a voter's place, once it has all. Whether to call this again soon. */
bool promote_heir(struct service *s);

/* Whether this master belongs to the group, as far as it knows. */
bool is_member(const struct service *s);

/* Where the API of the master at @raft_address ("HOST:PORT") is served: at this one's port. */
#define ADDRESS_MAX 272
void api_address(const struct service *s, const char *raft_address, char out[ADDRESS_MAX]);

/* ---- backups.c ---- */

extern const struct method backup;

/* Waits for the thread of a backup, if there is one. Its call has ended, or is about to. */
void backing_done(struct service *s);

/* ---- namespaces.c ---- */

extern const struct method call_namespace, seal_namespace, set_accounts;

/* Sends the held replies that are ready. The first is for each turn of the loop, and the second for service.held_timer. */
void namespaces_turn(struct service *s);

/* Turns the kv_error() of a read in namespace @id into an error on which the client retries. */
int say_unreadable(uint64_t id, int status, struct err *err);
void namespaces_on_timer(struct loop_timer *t);

/* Frees what @a holds of a reply, if anything. */
void namespaces_forget(struct ask *a);

/* ---- wakeups.c ---- */

/* For service.waking.timer: examines the next few namespaces. */
void waking_on_timer(struct loop_timer *t);

/* Names the namespaces that @node is to open. The caller frees reply->wakeups. */
void waking_add_to_reply(const struct service *s, const char *node, Larder__V1__HeartbeatReply *reply);

/* ---- writable.c ---- */

extern const struct method writes;

/* Takes a view that has all entries of earlier leaders. 0, or a negative code with a message. */
MUST_CHECK int view_as_leader(const struct service *s, struct state_view **ret, struct err *err);

/* 0 if the registry has the format @needed, which a @what needs. Otherwise it starts the switch and returns -EAGAIN with a message,
 * or -ERR_UNSUPPORTED if the format is held, or a master is away or does not know it. */
MUST_CHECK int require_format(struct service *s, const struct state_view *v, uint32_t needed,
			      const char *what, struct err *err);

/* The .admits of PutDataset and DeleteDataset. The first also founds a data group where one is needed. */
MUST_CHECK int writable_admit_put(const struct ask *a, struct err *err);
MUST_CHECK int writable_admit_delete(const struct ask *a, struct err *err);

/* That of RemoveNode. */
MUST_CHECK int writable_admit_removal(const struct ask *a, struct err *err);

/* Adds this master's replicas to @reply. False: out of memory. */
MUST_CHECK bool describe_data_groups(const struct service *s, const struct state_view *v,
				     Larder__V1__GroupReply *reply);

/* ---- tell.c ---- */

/* Messages wholly on the heap, for protobuf_c_message_free_unpacked(); NULL: out of memory. */
Larder__V1__KeptVersion *tell_version(const struct state_view *v, const struct record *version);
Larder__V1__Tag *tell_tag(const struct state_view *v, const struct record *tag);
Larder__V1__KeptDataset *tell_dataset(const struct state_view *v, const struct record *dataset);
Larder__V1__ClusterNode *tell_node(const struct service *s, const struct record *member);
Larder__V1__ClusterJob *tell_job(const struct service *s, const struct record *job);
Larder__V1__Schedule *tell_schedule(const struct record *schedule);
Larder__V1__Grant *tell_grant(const struct record *grant);
Larder__V1__Quotas *tell_quotas(const struct state_view *v);
Larder__V1__Revoked *tell_revoked(const struct state_view *v);

/* A copy as a string; NULL: out of memory. */
char *tell_text(struct slice text);

/* Appends @item to the list at @list with *count items. False: out of memory, or @item is NULL. */
MUST_CHECK bool tell_add(void *list, size_t *count, void *item);

#endif
