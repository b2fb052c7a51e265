/*
 * machine - the state machine of a data group: the namespaces of some writable datasets (docs/formats/data-group.md).
 *
 * Deterministic. Threads: as struct machine says.
 */
#ifndef METADATA_SHARD_MACHINE_H
#define METADATA_SHARD_MACHINE_H

#include "common/namespace/sessions.h"
#include "metadata/node/machine.h"
#include "metadata/store/store.h"

#define SHARD_FORMAT     NAMESPACE_FORMAT /* the newest; a group starts with 1 */
#define SHARD_ENTRY_HEAD 18u              /* bytes before the request */

enum shard_command {
	SHARD_MUTATE = 1, /* answered with the namespace's reply; not applied to a sealed namespace */
	SHARD_SEAL = 2,   /* ends the namespace for good, unless it has pending changes */
	SHARD_DROP = 3,   /* seals it in any case, and deletes some of its records */
	SHARD_RAISE = 4,  /* raises the group to the format of this entry */
	SHARD_LIMIT = 5,  /* from format 2 on: sets namespace_limit() to the number in the place of the id */
	/* With NS_UNUSED_SEALS: as SHARD_SEAL, but only if namespace_is_unused() */
	SHARD_SEAL_UNUSED = 6,
};

enum shard_phase { SHARD_UNUSED, SHARD_OPEN, SHARD_SEALED };

struct shard_state {
	struct store *store;          /* owned; it gets a database from format 2 on */
	struct kv *kv;                /* of the store */
	uint32_t format;              /* selects the behavior of all later entries */
	uint64_t index;               /* of the last entry */
	int64_t time_ns;              /* the latest in any entry */
	struct namespace_reply reply; /* to the last entry; owned */

	/* Not replicated. The leader's read leases; owned, and NULL on others. They end with each term. */
	struct sessions *sessions;
	uint64_t sessions_ended;        /* how often they have */
	struct sessions_wait wait;      /* of the reply to the last entry */
	struct sessions_wait abandoned; /* of the attempts to apply the next entry */

	bool is_running; /* a replica takes checkpoints of it, so an entry can wait for one */
};

extern const struct machine shard_machine;

/* Writes the head of an entry, which masters that do not know @format cannot apply. */
void shard_entry_head(uint32_t format, enum shard_command command, uint64_t id, int64_t time_ns,
		      uint8_t out[SHARD_ENTRY_HEAD]);

/* Makes an unused namespace SHARD_OPEN, outside the log. 0 or -errno. */
MUST_CHECK int shard_open_namespace(struct shard_state *s, uint64_t id);

/* Raises the format of a state from a backup, and prepares its open and sealed namespaces for the restore. 0 or -errno. */
MUST_CHECK int shard_restore(struct shard_state *s, int64_t now_ns);

/* Forgets the read leases. Their successor first waits until all nodes have dropped theirs. */
void shard_end_sessions(struct shard_state *s);

/* Makes a state over @base (NULL: empty), at format 1. 0 with *ret owned by the caller, or -ENOMEM. */
MUST_CHECK int shard_state_new(struct db_snapshot *base, struct shard_state **ret);

/* The records, for one query between two entries. Its reads can fail, as kv_error() says; -EINPROGRESS is worth a retry. */
const struct kv_view *shard_records(const struct shard_state *s);

/* Returns an enum shard_phase, or such an error. A namespace is unused until its first mutation. */
MUST_CHECK int shard_phase_of(const struct shard_state *s, uint64_t id);

/* The lowest id above @after of a namespace that has records; 0 if there is none, or on a read error. */
uint64_t shard_next_namespace(const struct shard_state *s, uint64_t after);

/* The namespace that a record with @key seals, or 0. */
uint64_t shard_sealed_by_key(struct slice key);

#endif
