/*
 * sync_delays - why the next sync of a Dataset is not sooner.
 *
 * X(its DatasetStatus.SyncDelay, its status.nextSync.reason, what both status commands append)
 */
#ifndef API_SYNC_DELAYS_H
#define API_SYNC_DELAYS_H

#define SYNC_DELAYS(X)                                                                        \
	X(NO_DELAY, "Scheduled", "")                                                          \
	X(UPLOAD, "StoreChanging",                                                            \
	  "; the store is changing, and its changes show once it has been unchanged for 30s") \
	X(BUDGET, "RequestBudget", "; automatic syncs are limited to 360 requests an hour")   \
	X(UNCHANGED, "Unchanged", "; the last syncs found no change")                         \
	X(LISTING_FAILED, "ListingFailed", "; the last listing failed")

/* The reason of a Dataset whose spec.sync.interval is 0s. */
#define SYNC_ON_REQUEST "OnRequest"

#endif
