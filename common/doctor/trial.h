/*
 * trial - what the checks of a writable store share: a directory of their own, and objects with known content.
 */
#ifndef COMMON_DOCTOR_TRIAL_H
#define COMMON_DOCTOR_TRIAL_H

#include "common/doctor/events.h"
#include "common/doctor/steps.h"
#include "common/source/write/driver.h"

enum { SMALL_BYTES = 1000, KEY_BYTES = 96 };
enum trial_name {
	SMALL,
	ODD,
	MISSING,
	LARGE,
	RENAMED,
	GUARDED,
	DAMAGED,
	TAGGED,
	MOVED,
	DATED,
	LINK,
	FOREIGN,
	CHILD,
	FILES,
	DIRECTORY = FILES,
	NAMES
};

/* A check returns 0, -errno with a message, or one of these. */
enum {
	SKIPPED = 1, /* it does not apply to the store */
	UNDECIDED,   /* the store does not tell; with a message */
	LIMITED      /* it works, with a drawback that the message names */
};

struct trial {
	struct source_writer writer;
	enum source_kind kind;
	const struct doctor_target *target;
	_Atomic int64_t deadline_ns;
	uint64_t id;
	char root[KEY_BYTES / 2], keys[NAMES][KEY_BYTES];
	struct source_object objects[FILES]; /* as last written; size 0: never */
	_Atomic uint64_t body_bytes;         /* that the drivers have read */
	const char *tags;                    /* of the next puts, or NULL */
	const char *detail, *remedy;         /* static; a check may replace its usual texts */
	struct event_watch watch;
	struct err err;
	struct source_description before, after;
};

/* The known content. */
struct source_body trial_body(struct trial *t, uint64_t size);

/* Writes as a node does: on the condition that the store has what was last written. @reuse may be NULL. */
MUST_CHECK int trial_put(struct trial *t, enum trial_name name, uint64_t size, struct source_reuse *reuse);

/* The version that was last written. */
struct source_original trial_original(const struct trial *t, enum trial_name name);

/* Reads a few thousand bytes of that version of an object from @offset, and compares them. */
MUST_CHECK int trial_read(struct trial *t, struct source_original object, uint64_t offset);

/* An unconditional job for a driver, which leaves conditions to the store. */
struct write_job trial_job(struct trial *t, enum trial_name name);

/* Whether it is S3, Cloud Storage or Azure. */
static inline bool trial_has_objects(const struct trial *t)
{
	return t->writer.source->writes->describe != NULL;
}

/* conditions.c */
int check_conditions(struct trial *t);
int check_deletes(struct trial *t);
int check_checksum(struct trial *t);

/* bucket.c */
int check_versioning(struct trial *t);
int check_undo(struct trial *t);
int check_soft_delete(struct trial *t);
int check_retention(struct trial *t);
int check_abort_rule(struct trial *t);

#endif
