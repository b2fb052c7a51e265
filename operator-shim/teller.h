/*
 * teller - tells the masters what a struct reconcile wants them to know, and notices when they are others than before.
 */
#ifndef OPERATOR_SHIM_TELLER_H
#define OPERATOR_SHIM_TELLER_H

#include "common/kube/kube.h"
#include "common/master/masters.h"
#include "operator-shim/credential_pusher.h"
#include "operator-shim/reconcile.h"

struct teller;

/* @masters, @kube and @reconcile are borrowed for the life of the result. @kube: has the Secrets that no file has; may be NULL.
 * @seed: of the jitter. 0, -ENOMEM. */
MUST_CHECK int teller_new(struct masters *masters, struct kube *kube, struct reconcile *reconcile,
			  uint64_t seed, struct teller **ret);
struct teller *teller_free(struct teller *t);
DEFINE_CLEANUP(struct teller *, teller_free)

/* Asks the masters who they are, and tells them what is left. @whole: all files could be read, so that a dataset of the masters
 * which none names is to go. Returns the time of CLOCK_MONOTONIC at which it wants to be called again. */
int64_t teller_run(struct teller *t, bool whole, int64_t now_ns);

/* Whether the masters have had all that there was to put in a round. */
bool teller_has_told(const struct teller *t);

/* Before the first run: nothing is told, credentials included, by a call that could take longer than @left_ns says, and a dataset
 * that no file names is deleted only once @is_gone says so. */
void teller_asks_first(struct teller *t, credential_pusher_left_fn *left_ns,
		       bool (*is_gone)(void *ctx, const char *namespace_, const char *name), void *ctx);

/* How a controller protects written data. The callbacks get the context of teller_asks_first(). */
struct teller_guard {
	/* 0 if the masters may be given that dataset; else the error that becomes its refusal. */
	int (*check_put)(void *ctx, char *dataset, struct err *err);
	/* Whether that dataset may get another namespace without check_put() taking that for a loss. */
	bool (*may_replace)(void *ctx, const char *dataset);
	/* The masters keep that writable dataset, although its object is gone. */
	void (*retained)(void *ctx, const char *dataset);
	/* As fetcher_rescue_fn. */
	int (*rescue)(void *ctx, const char *namespace_, const char *name, struct secret **ret,
		      struct err *err);
};

/* After teller_asks_first(): the teller deletes no writable dataset that has held a file. @guard is borrowed for its life. */
void teller_set_guard(struct teller *t, const struct teller_guard *guard);

/* Which the masters said they are; 0: none yet. */
uint64_t teller_cluster(const struct teller *t);

/* As fetcher_refresh(), and then waits briefly until the masters have it. */
MUST_CHECK bool teller_refresh_secret(struct teller *t, const char *namespace_, const char *name);

/* As fetcher_trouble(). */
const struct err *teller_secret_trouble(const struct teller *t, const char *namespace_, const char *name);

/* From now on, datasets are deleted even if they have pending writes or Scratch files. */
void teller_discard_pending(struct teller *t);

/* Set once written data has kept a dataset from being replaced, or a Scratch dataset from being deleted; else NULL. Borrowed. */
const struct err *teller_obstacle(const struct teller *t);

/* Creates no Dataset after that. A refused start then leaves nothing that would be the next start's obstacle. */
void teller_stop_at_obstacle(struct teller *t);

#endif
