/*
 * command - what can be asked of the state, as the bytes of an entry, and what it answers.
 *
 * Who proposes fills a struct command and encodes it; the state of every master decodes it. Bytes that command_encode() would
 * not write are refused as a whole. docs/design/masters.md tells what the commands are for, docs/formats/state.md how
 * they are encoded.
 *
 * Every command can be refused for its form (-EINVAL), for a format that the cluster does not use yet (-ERR_UNSUPPORTED) and, if
 * its client's session has ended or has gone past its number, by -ERR_SESSION_ENDED: whether it was carried out is not known any
 * more. Those marked + add something: -ENOSPC when the state is full. -ESTALE is always that a later generation or
 * incarnation of what is named is there. What else one may be answered stands beside it, and what .value of the answer is.
 */
#ifndef METADATA_STATE_COMMAND_H
#define METADATA_STATE_COMMAND_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/hash.h"
#include "common/kv/kv.h"
#include "metadata/state/state.h"

#define STATE_DATASET_MAX   127u         /* bytes of "namespace/name" */
#define STATE_NAME_MAX      253u         /* of a node, a holder, a grant, a namespace */
#define STATE_SPEC_MAX      (256u << 10) /* of what is kept for others and not looked into */
#define STATE_REPORT_MAX    (64u << 10)  /* of how a job ended */
#define STATE_LIST_MAX      (64u << 10)  /* of a list */
#define STATE_VERSIONS_MAX  10000u       /* most that a dataset may ask to keep */
#define STATE_JOBS_MAX      64u          /* of a dataset, with those that ended */
#define STATE_SCHEDULES_MAX 16u          /* of a dataset */
#define STATE_FOUNDERS_MAX  256u         /* bytes */
#define STATE_QUOTAS_MAX    255u         /* quotas */
#define STATE_CLIENTS_MAX   65536u       /* sessions */
#define STATE_CLIENT_NS     UINT64_C(3600000000000)
#define STATE_SPAN_MAX_NS   (UINT64_C(1) << 60) /* of any time to wait: 36 years */
#define STATE_LEASE_MAX_NS  UINT64_C(3600000000000)

/* Among the grantees of a grant that allows writing. It is not a valid namespace, so format 1 takes it as a read grant. */
#define GRANT_WRITE "+write"

/* The numbers are those in entries. */
enum command_kind {
	COMMAND_TICK = 1,
	COMMAND_FORMAT = 2,
	COMMAND_CLIENT_OPEN = 3,  /* + */
	COMMAND_DATASET_PUT = 10, /* + */
	COMMAND_DATASET_DELETE = 11,
	COMMAND_VERSION_DROP = 12,
	COMMAND_PIN = 13, /* + */
	COMMAND_UNPIN = 14,
	COMMAND_LEASE_TAKE = 20,
	COMMAND_LEASE_RENEW = 21,
	COMMAND_LEASE_DROP = 22,
	COMMAND_BUILD_BEGIN = 23,
	COMMAND_BUILD_END = 24,
	COMMAND_HEAD_MOVE = 25,       /* + */
	COMMAND_HEAD_MOVE_NOTED = 26, /* + */
	COMMAND_VERSION_NOTE = 27,    /* + */
	COMMAND_COLLECT = 28,
	COMMAND_MEMBER_JOIN = 30, /* + */
	COMMAND_MEMBER_LOST = 31,
	COMMAND_MEMBER_REMOVE = 32,
	COMMAND_JOB_ADD = 40, /* + */
	COMMAND_JOB_END = 41,
	COMMAND_SCHEDULE_PUT = 42, /* + */
	COMMAND_SCHEDULE_DELETE = 43,
	COMMAND_QUOTAS_PUT = 50, /* + */
	COMMAND_GRANT_PUT = 60,  /* + */
	COMMAND_GRANT_DELETE = 61,
	COMMAND_REVOKE = 70,
	COMMAND_READMIT = 71,
	COMMAND_GROUP_ADD = 80,
	COMMAND_WRITABLE_PUT = 81, /* + */
	COMMAND_WRITABLE_MOVE = 82,
	COMMAND_TAG_PUT = 90, /* + */
	COMMAND_TAG_DELETE = 91,
	COMMAND_GUEST_TAG_PUT = 92,       /* + */
	COMMAND_HEAD_MOVE_AUTOMATIC = 93, /* +; as HEAD_MOVE_NOTED */
};

enum job_kind { JOB_LOAD = 1, JOB_EVICT = 2, JOB_SYNC = 3 };
enum job_phase { JOB_RUNS = 1, JOB_COMPLETE = 2, JOB_FAILED = 3, JOB_PARTLY = 4, JOB_CANCELLED = 5 };

struct command {
	enum command_kind kind;
	uint32_t format; /* FORMAT: the one that the cluster shall use from here on. Else set by decoding */
	int64_t time_ns; /* since 1970; state_stamp() sets it */
	uint64_t client,
		number; /* of its session, and of this request: from 1, rising. client 0: a retry may double it */
	struct hash256
		note; /* HEAD_MOVE_NOTED: beside .head_move, a chunk that tells more about the version */
	union {
		/* TICK: does what is due, which every entry does. FORMAT: -ERR_CONFLICT: it is used, or a later one. */

		/* Opens a session: its id is the answer. It ends when it was not used for STATE_CLIENT_NS, or when
		 * STATE_CLIENTS_MAX others were used since. */
		struct {
			struct slice name; /* who, for people who look */
		} client_open;

		/* -ESTALE: a later generation is there, whose number is the answer; else the dataset's id, which its next
		 * life will not have. */
		struct {
			struct slice dataset; /* "namespace/name" */
			uint64_t generation;
			uint64_t
				version; /* that readers shall see; kept as long as it is named. 0: the latest */
			uint64_t keep_versions, keep_ns;   /* retention; keep_ns 0: without end */
			uint64_t quota_bytes, floor_bytes; /* 0: none */
			struct slice
				spec; /* a packed larder.v1.Dataset: sources and all else; not looked into */
			/* WRITABLE_PUT only. -EAGAIN: there is no data group. Both commands give -ERR_CONFLICT if they
			 * would change whether the dataset is writable, or its location. */
			uint64_t random, location;
			/* WRITABLE_MOVE only: the writable dataset that gets this name and spec, and loses its jobs and
			 * schedules. -ENOENT: there is none; -EEXIST: the name is taken; -EBUSY: it is pinned;
			 * -ERR_CONFLICT: it has another location. */
			struct slice from;
		} dataset_put;

		/* Founds the next data group. -ERR_CONFLICT: that is not @number. */
		struct {
			uint64_t number;
			struct slice founders; /* member ids, 8 bytes each */
		} group_add;

		/* With all that belongs to it, but for grants. -ENOENT; -EBUSY: a version is pinned. */
		struct {
			struct slice dataset;
		} dataset;

		/* -ENOENT; -EBUSY: it is the newest, or is held. */
		struct {
			struct slice dataset;
			uint64_t version;
		} version;

		/* A version stays while somebody holds it. Renewed by pinning again. The answer is the dataset's id: if it is
		 * another than before, the version that was held went with the dataset, and this is one of its next life.
		 * -ENOENT: there is no such version. */
		struct {
			struct slice dataset;
			uint64_t version;
			struct slice holder;
			uint64_t ttl_ns; /* 0: until it is unpinned */
		} pin;
		struct { /* -ENOENT */
			struct slice dataset;
			uint64_t version;
			struct slice holder;
		} unpin;

		/* Names a version, which is the answer. -ENOENT: there is no such version; -ESTALE: it was built from other
		 * sources; -EEXIST: the tag has another version, the answer; -EDQUOT: there are too many, and the answer is the
		 * limit. With @ttl_ns, a tag that exists keeps its version, and is renewed if it expires at all. */
		struct {
			struct slice dataset, name;
			uint64_t version; /* 0: the newest */
			uint64_t config;
			uint64_t force;         /* 1: move it */
			uint64_t ttl_ns, limit; /* both 0, or of tags that expire */
			struct slice guest;     /* GUEST_TAG_PUT only: the namespace that @limit applies to */
		} tag_put;
		struct { /* -ENOENT */
			struct slice dataset, name;
		} tag;

		/* The right to build versions. The answer is its token, higher than any before. -ENOENT; -EBUSY: another lease
		 * runs; the answer is its end in ns since 1970. */
		struct {
			struct slice dataset, holder;
			uint64_t ttl_ns;
		} lease_take;
		struct { /* -ERR_LEASE_LOST */
			struct slice dataset;
			uint64_t token, ttl_ns;
		} lease_renew;
		struct { /* -ERR_LEASE_LOST */
			struct slice dataset;
			uint64_t token;
		} lease_drop;

		/* A build stands on the version @base (0: on none), which stays as long as it runs: until it ends
		 * or moves the head, another one begins, or the lease ends. The answer is its id. -ERR_LEASE_LOST;
		 * -ENOENT: no such base. */
		struct {
			struct slice dataset;
			uint64_t token, base;
		} build_begin;
		struct { /* -ERR_LEASE_LOST: it has ended already */
			struct slice dataset;
			uint64_t build;
		} build_end;

		/* Makes the result of a build version expected + 1, which is the answer. -ENOENT; -ERR_LEASE_LOST: the build has
		 * ended; -ERR_CONFLICT: the newest version is another, the answer. */
		struct {
			struct slice dataset;
			uint64_t build, expected;
			struct hash256 root;
			uint64_t config; /* hash of the sources that it was built from */
		} head_move;

		/* Another note for a version, which the build has put; all zero: none. -ERR_LEASE_LOST: the build has ended;
		 * -ENOENT: there is no such version. */
		struct {
			struct slice dataset;
			uint64_t build, version;
			struct hash256 note;
		} version_note;

		/* COLLECT: from here on, chunks that no version names and only builds that have ended put are garbage. The
		 * answer is the horizon (query.h). */

		/* A node begins to serve. @instance is of its process, drawn by chance. The answer is the incarnation: rising, the
		 * same for the same process until it is lost. -EEXIST: another process lives under that name; the answer is
		 * its incarnation. */
		struct {
			struct slice name;
			uint64_t instance;
			uint64_t capacity_bytes; /* of its tiers: its weight when caches are shared out */
			struct slice info;       /* a packed message: addresses, labels; not looked into */
		} member_join;
		/* It stopped, or was not heard for too long: another may take its name. -ESTALE: not this incarnation
		 * (any more). */
		struct {
			struct slice name;
			uint64_t incarnation;
		} member_lost;
		struct { /* -ENOENT; -EBUSY: it lives */
			struct slice name;
		} member;

		/* The answer is the job's id. -ENOENT: no such dataset; -EBUSY: too many run. */
		struct {
			struct slice dataset;
			uint64_t kind; /* enum job_kind */
			struct slice spec;
		} job_add;
		/* -ENOENT; -ERR_CONFLICT: it has ended; the answer is how (enum job_phase). A full state leaves out the
		 * report. */
		struct {
			struct slice dataset;
			uint64_t job, phase;
			struct slice report;
		} job_end;

		/* A job that begins by itself every @every_ns, first at @first_ns since 1970 (0: after that time), unless
		 * its last one still runs or the state is full. Put again with the same beat, it goes on
		 * with it. -ENOENT: no such dataset; -EBUSY: too many. */
		struct {
			struct slice dataset, name;
			uint64_t kind, every_ns, first_ns;
			struct slice spec;
		} schedule_put;
		struct { /* -ENOENT */
			struct slice dataset, name;
		} schedule;

		/* All quotas there are, at once, so that a namespace changes hands in one step. -ESTALE: a later generation is
		 * there; its number is the answer. -EINVAL: a row is out of order, or names no quota. */
		struct {
			uint64_t generation;
			struct slice quotas; /* rows of struct quota_row, names rising */
			struct slice owners; /* rows of struct owner_row, namespaces rising */
		} quotas_put;

		/* Who else may read a dataset. -ESTALE: as above. */
		struct {
			struct slice namespace_, name; /* of the grant */
			uint64_t generation;
			struct slice dataset; /* its name, in the same namespace */
			struct slice to;      /* list of "namespace" and "namespace/serviceaccount" */
		} grant_put;
		struct { /* -ENOENT */
			struct slice namespace_, name;
		} grant;

		/* REVOKE: its certificates count no more, also where the state is full. -EFBIG: the list of them all would pass
		 * STATE_LIST_MAX. READMIT: they count again. -ENOENT. */
		struct {
			struct slice holder; /* "role/name" */
		} revoke;
	};
};

/* Rows of QUOTAS_PUT. */
struct quota_row {
	struct slice name;
	uint64_t floor_bytes, limit_bytes; /* 0: none */
};
struct owner_row {
	struct slice namespace_, quota;
};

/* Append a row to the @len bytes at @rows, which have room for the texts and 2 * VARINT_MAX more; return the new length. */
size_t quota_row_add(const struct quota_row *q, uint8_t *rows, size_t len);
size_t owner_row_add(const struct owner_row *o, uint8_t *rows, size_t len);

/* Writes the entry into @out. 0; -EINVAL: a field is out of its bounds; -EFBIG: it takes more than @room or STATE_ENTRY_MAX. */
MUST_CHECK int command_encode(const struct command *c, uint8_t *out, size_t room, size_t *ret_len);

/* *ret borrows from the bytes. 0; -EINVAL; -ERR_UNSUPPORTED: a format after STATE_FORMAT. */
MUST_CHECK int command_decode(const void *bytes, size_t len, struct command *ret);

struct answer {
	int code; /* 0, or why it was refused */
	uint64_t value;
};

/* Writes it; returns how many bytes. And reads it: 0 or -EINVAL. */
size_t answer_encode(const struct answer *a, uint8_t out[STATE_ANSWER_MAX]);
MUST_CHECK int answer_decode(const void *bytes, size_t len, struct answer *ret);

#endif
