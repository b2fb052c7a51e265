/*
 * record - what the state holds, as keys and values of the map. docs/design/masters.md lists the keys,
 * docs/formats/state.md the bytes.
 *
 * A record is found by its kind and by what its key consists of: a name, a number, a second name, as its kind has them. What
 * ends or begins by itself has a time as the first field of its value; its timer is kept by store_put().
 */
#ifndef METADATA_STATE_RECORD_H
#define METADATA_STATE_RECORD_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/hash.h"
#include "common/kv/kv.h"

/* The first byte of the key. */
enum record_kind {
	RECORD_DATASET = 'd',    /* name */
	RECORD_HEAD = 'h',       /* name of the dataset */
	RECORD_VERSION = 'v',    /* name of the dataset, number */
	RECORD_PIN = 'p',        /* name of the dataset, number of the version, holder */
	RECORD_NOTE = 'o',       /* name of the dataset, number of the version */
	RECORD_AUTOMATIC = 'A',  /* as the version that nobody has asked for */
	RECORD_TAG = 'T',        /* name of the dataset, number of the version, name */
	RECORD_TAG_GUEST = 'U',  /* as the tag that another namespace has created */
	RECORD_COLLECTION = 'C', /* the latest one */
	RECORD_JOB = 'j',        /* name of the dataset, id */
	RECORD_SCHEDULE = 's',   /* name of the dataset, name */
	RECORD_MEMBER = 'm',     /* name */
	RECORD_QUOTAS = 'Q',     /* one for all */
	RECORD_QUOTA = 'q',      /* name */
	RECORD_OWNER = 'n',      /* name of a namespace */
	RECORD_GRANT = 'g',      /* name of the namespace, name */
	RECORD_REVOKED = 'R',    /* one for all */
	RECORD_WRITABLE = 'w',   /* name of the dataset */
	RECORD_GROUP = 'G',      /* number of a data group */
	RECORD_CLIENT = 'c',     /* id */
};
#define RECORD_TIMER 't' /* then the kind, the time and the rest of the key whose timer it is */

struct record {
	enum record_kind kind;
	struct slice name;
	uint64_t number;
	struct slice second;
	union {
		struct {
			uint64_t id, generation, version, keep_versions, keep_ns, quota_bytes, floor_bytes;
			struct slice spec;
		} dataset;
		struct {
			uint64_t due_ns;  /* the lease ends, or a version gets too old; 0: neither */
			uint64_t version; /* the newest; 0: none yet */
			uint64_t kept;    /* versions there are */
			uint64_t token, lease_end_ns; /* token 0: no lease */
			uint64_t build, base;         /* build 0: none runs */
			struct slice holder;          /* of the lease */
		} head;
		struct {
			struct hash256 root;
			uint64_t config, committed_ns;
			uint64_t replaced_ns; /* 0: it is the newest */
		} version;
		struct {
			uint64_t end_ns; /* 0: none */
		} pin;
		struct {
			uint64_t end_ns; /* 0: none */
			uint64_t created_ns;
		} tag;
		struct {
			struct slice namespace_;
		} tag_guest;
		struct {
			uint64_t build;
		} automatic;
		struct {
			struct hash256 chunk;
		} note;
		struct {
			uint64_t count;   /* of all there were */
			uint64_t horizon; /* builds below it had ended */
		} collection;
		struct {
			uint64_t kind, phase; /* enum job_kind, enum job_phase */
			uint64_t began_ns, ended_ns;
			struct slice spec, report;
		} job;
		struct {
			uint64_t next_ns, every_ns, kind;
			uint64_t job; /* its last one; 0: none */
			struct slice spec;
		} schedule;
		struct {
			uint64_t id; /* as placement.h wants it: the same as long as the name is there */
			uint64_t instance, incarnation, live, capacity_bytes;
			struct slice info;
		} member;
		struct {
			uint64_t generation;
		} quotas;
		struct {
			uint64_t floor_bytes, limit_bytes;
		} quota;
		struct {
			struct slice quota;
		} owner;
		struct {
			uint64_t generation;
			struct slice dataset, to;
		} grant;
		struct {
			uint64_t generation;  /* an id: rises with each change */
			struct slice holders; /* a list, in the order in which they were revoked */
		} revoked;
		struct {
			uint64_t end_ns, number;
			struct slice name, answer;
		} client;
		struct {
			uint64_t namespace_id, location;
		} writable;
		struct {
			struct slice founders;
		} group;
	};
};

struct key {
	uint8_t bytes[KV_KEY_MAX];
	uint32_t len;
};

static inline struct slice key_slice(const struct key *k)
{
	return (struct slice){k->bytes, k->len};
}

/* The key of @r; its value is of no account. */
void record_key(const struct record *r, struct key *ret);

/* The beginning that the keys of all records of a kind have, or those of one name, or those of one name and number. */
enum record_depth { RECORD_ALL, RECORD_NAME, RECORD_NUMBER };
void record_prefix(const struct record *r, enum record_depth depth, struct key *ret);

/* The bytes of the value, and writing them. */
size_t record_size(const struct record *r);
size_t record_encode(const struct record *r, uint8_t *out);

/* Reads key and value, from which *ret borrows. False: that is no record. */
MUST_CHECK bool record_decode(struct slice key, struct slice value, struct record *ret);

/* When the record falls due; 0: never. */
uint64_t record_due_ns(struct slice key, struct slice value);

/* The key of the timer of the record at @key. */
void timer_key(struct slice key, uint64_t due_ns, struct key *ret);

/* The beginning of all timers of records of @kind. */
void timer_prefix(enum record_kind kind, struct key *ret);

/* What a timer's key says. False: it is none. */
MUST_CHECK bool timer_decode(struct slice key, uint64_t *ret_due_ns, struct key *ret_of);

#endif
