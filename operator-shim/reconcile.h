/*
 * reconcile - what the masters must still be told, from what the files say and what they were told already.
 *
 * Pure: no clock, file or socket. The caller hands in parsed files, takes actions, carries them out and says how they went.
 * Credentials come before datasets, so that a node never tries a source without its secret; quotas of namespaces before both, so
 * that no dataset is without its own. One thread.
 */
#ifndef OPERATOR_SHIM_RECONCILE_H
#define OPERATOR_SHIM_RECONCILE_H

#include "common/dataset/dataset.h"

#define RECONCILE_ITEMS_MAX 32768 /* datasets and secrets */

struct reconcile;

/* 0 with *ret owned by the caller, -ENOMEM. */
MUST_CHECK int reconcile_new(struct reconcile **ret);
struct reconcile *reconcile_free(struct reconcile *r);
DEFINE_CLEANUP(struct reconcile *, reconcile_free)

/* Datasets of later files are for a cluster of this size: see dataset_fit_replicas(). */
void reconcile_set_nodes(struct reconcile *r, uint64_t nodes);

/* The same for dataset_assume_same_identity(). */
void reconcile_set_same_identity(struct reconcile *r, bool is_same);

/* File @name now says @content (taken on success); NULL: the file is gone. Changed datasets and quotas get a generation above all
 * they had, and at least @now (any clock that rises across restarts). 0; -EEXIST with words when another file says
 * something of the same name, or has a quota of the same namespace (then nothing changed); -EFBIG, -ENOMEM. */
MUST_CHECK int reconcile_file(struct reconcile *r, const char *name, struct dataset_file *content,
			      uint64_t now, struct err *err);

/* That dataset is now of object @uid. Whether it was another's: then the masters are to delete that one first. */
bool reconcile_identify(struct reconcile *r, const char *namespace_, const char *name, const char *uid);

/* The masters have lost what they were told. */
void reconcile_forget(struct reconcile *r);

/* They hold @spec. If that is what its object asks for, it counts as told: a later generation would have its sources listed again
 * whenever another operator takes over. */
void reconcile_adopt(struct reconcile *r, const Larder__V1__Dataset *spec);

/* They hold a dataset of that @generation: the one that a file names gets a later one, unless this very one was told. If it is of
 * object @uid ("": of none) and another has its name now, it is to be deleted first. @goes: if no file names it, it is to be
 * deleted. 0, -EFBIG, -ENOMEM. */
MUST_CHECK int reconcile_found(struct reconcile *r, const char *namespace_, const char *name, const char *uid,
			       uint64_t generation, bool goes);

/* The same of their quotas. */
void reconcile_found_quotas(struct reconcile *r, uint64_t generation);

/* The quota of that namespace, borrowed until the next reconcile_file(); NULL if it has none. */
const struct quota *reconcile_quota_of(const struct reconcile *r, const char *namespace_);

/* How many datasets the files have in the namespaces of @q. */
size_t reconcile_count_datasets(const struct reconcile *r, const struct quota *q);

/* Whether a file has that Secret. */
bool reconcile_has_secret(struct reconcile *r, const char *namespace_, const char *name);

/* Calls @visit for each Secret that a dataset of a file names and no file has; for some more than once. */
void reconcile_each_missing(struct reconcile *r,
			    void (*visit)(void *ctx, const char *namespace_, const char *name), void *ctx);

/* The kinds of the sources that use this credential, as bits 1 << kind. */
unsigned reconcile_kinds_of(const struct reconcile *r, const char *namespace_, const char *name);

/* The region of an Amazon S3 source that uses this credential, borrowed from its dataset; "" if there is none. */
const char *reconcile_region_of(const struct reconcile *r, const char *namespace_, const char *name);

/* What tells whether a Secret has changed. 0, -ENOMEM. */
MUST_CHECK int reconcile_hash_secret(const struct secret *s, struct hash256 *ret);

enum reconcile_kind {
	RECONCILE_PUT_QUOTAS =
		1, /* all there are, also when that is none: a former operator may have told of some */
	RECONCILE_PUT_SECRET,
	RECONCILE_DELETE_DATASET,
	RECONCILE_PUT_DATASET
};
struct reconcile_action {
	enum reconcile_kind kind;
	const struct secret *secret;       /* PUT_SECRET; borrowed until the next reconcile_file() */
	const struct dataset *dataset;     /* PUT_DATASET; as above */
	const char *uid;                   /* PUT_DATASET: of its object, or ""; as above */
	const struct quota *const *quotas; /* PUT_QUOTAS; as above */
	size_t quota_count;
	uint64_t generation;           /* PUT_QUOTAS */
	const char *namespace_, *name; /* always, "" of PUT_QUOTAS; as above */
	bool is_replaced;              /* DELETE_DATASET: another has its name now */
	size_t item;                   /* private */
};

/* Starts a round: what failed in the one before may be tried again. */
void reconcile_round(struct reconcile *r);

/* The next thing to tell; each at most once a round. False: none is left. */
MUST_CHECK bool reconcile_next(struct reconcile *r, struct reconcile_action *ret);

/* The action last taken went well or not; then it comes again in the next round. */
void reconcile_told(struct reconcile *r, const struct reconcile_action *a, bool well);

/* Instead of that: the masters have to delete their dataset of that name first, in the next round. */
void reconcile_replace(struct reconcile *r, const struct reconcile_action *a);

/* Before reconcile_told(): the masters have answered it with @code and @words. */
void reconcile_refused(struct reconcile *r, const struct reconcile_action *a, int code, const char *words);

/* Why they do not take that dataset as its file says it now, borrowed until @r changes; NULL: they have not refused. */
const struct err *reconcile_refusal(struct reconcile *r, const char *namespace_, const char *name);

/* Whether the masters have that dataset as its file says it now; the quotas. */
bool reconcile_has_told(struct reconcile *r, const char *namespace_, const char *name);
bool reconcile_has_told_quotas(const struct reconcile *r);

/* Whether anything is left to tell, in this round or later. */
bool reconcile_pending(const struct reconcile *r);

#endif
