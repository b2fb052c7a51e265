/*
 * steps - tries one source, step by step, as a worker would: its server, clocks, credentials, a listing, a read, a write.
 */
#ifndef COMMON_DOCTOR_STEPS_H
#define COMMON_DOCTOR_STEPS_H

#include "common/source/source.h"
#include "common/doctor/report.h"

struct doctor_target {
	const struct dataset_source *source;
	const struct secret *secret, *ca;     /* NULL: none is named, or it is in no file */
	const struct source_defaults *writes; /* NULL: the Dataset is read-only */
	const char *queue;                    /* URL of the queue with its change events; may be NULL */
	int root_fd;                          /* of a file source; -errno: it could not be opened */
	const struct source_caller *caller;   /* may be NULL */
	bool has_snapshots;                   /* the Dataset has spec.snapshots */
	bool gets_events; /* this process calls doctor_note_event() for the store's events */
	bool lists_only;  /* it ends after the listing, and writes nothing */
};

/* Adds what it finds to @r, whose dataset, source and text are set. Takes up to some 40 s where nothing answers. */
void doctor_try(struct source_loop *loop, const struct doctor_target *target, struct doctor_report *r);

/* The steps from the listing on, with idle sources of the caller's. @queue is NULL unless the target has one. */
void doctor_try_source(struct source *source, struct source *queue, const struct doctor_target *t,
		       struct doctor_report *r);

#endif
