/*
 * conditions - the status of an object while it is made anew: a copy of the one it has, in which conditions and fields are set.
 * Pure.
 *
 * Running out of memory is noted and not answered: such a status is not written.
 */
#ifndef OPERATOR_SHIM_CLUSTER_CONDITIONS_H
#define OPERATOR_SHIM_CLUSTER_CONDITIONS_H

#include "api/reasons.h"
#include "common/base/hash.h"
#include "common/kube/json.h"

enum reason {
#define X(name, warns, meaning, remedy) REASON_##name,
	REASONS(X)
#undef X
};

/* Whether the reason of that @name is worth a warning. */
bool reason_warns(const char *name);

struct status {
	cJSON *json;         /* owned */
	const cJSON *before; /* the object's; NULL: it has none */
	uint64_t generation;
	int64_t now_ns; /* since 1970 */
	bool failed;
};

/* Begins with the status of @object, about its present generation. @object is borrowed until status_done(). */
void status_init(struct status *s, const cJSON *object, int64_t now_ns);
void status_done(struct status *s);

/* Sets one. Its lastTransitionTime stays unless it @holds otherwise than in the object, whatever was set meanwhile. */
void status_condition(struct status *s, const char *type, bool holds, enum reason reason, const char *fmt,
		      ...) PRINTF(5, 6);

/* Takes one away: for those that are there only while they hold. */
void status_no_condition(struct status *s, const char *type);

/* Sets a field; takes @item. A time of 0 takes it away. */
void status_put(struct status *s, const char *name, cJSON *item);
void status_number(struct status *s, const char *name, uint64_t value);
void status_text(struct status *s, const char *name, const char *text);
void status_time(struct status *s, const char *name, int64_t ns);

/* The same of bytes, as Kubernetes writes them: 137Gi, 1.5Ti. */
void status_size(struct status *s, const char *name, uint64_t bytes);

/* Whether a Dataset with this @status is Ready, or would be if its claim were usable. */
bool status_has_version(const cJSON *status);

/* Whether condition @is says something else than the one of its type in the status @before, words apart. */
bool condition_is_news(const cJSON *is, const cJSON *before);

/* A hash of @message without the request ids of stores, which differ each time that the same failure recurs. */
struct hash256 event_note_hash(const char *message);

#endif
