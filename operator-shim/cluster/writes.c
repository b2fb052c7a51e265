#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/bytes.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "operator-shim/cluster/internal.h"

#define CALL_NS        (10 * NS_PER_S)
#define SERIES_NS      (30 * 60 * NS_PER_S) /* the API server keeps an event for an hour */
#define KEY_LEN_MIN    40
#define EVENT_NOTE_MAX 1000 /* the API server takes 1,024 bytes */
#define APPLY          "?fieldManager=" FIELD_MANAGER "&force=true"

/* Takes @body. */
static int ask(struct controller *c, enum kube_verb verb, const char *path, cJSON *body, cJSON **ret,
	       struct err *err)
{
	CLEANUP(kube_json_free) cJSON *sent = body;
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	int64_t left_ns = c->lease ? lease_left_ns(c->lease) : CALL_NS;

	if (!sent)
		return err_set(err, -ENOMEM, "out of memory");
	if (!left_ns)
		return err_set(err, -ERR_LEASE_LOST, "this operator may have lost the leader Lease");
	c->figures.writes++;
	int r = kube_ask(c->kube,
			 &(struct kube_request){.path = path,
						.body = sent,
						.timeout_ns = MIN(left_ns, CALL_NS),
						.verb = verb,
						.explains_invalid = true},
			 &answer, err);
	if (!r && ret)
		*ret = TAKE(answer);
	return r;
}

/* The same of an object that is watched: what is read next is at least as new. */
static int change(struct controller *c, enum kube_verb verb, const struct key *k, const char *rest,
		  cJSON *body, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	char path[RESOURCE_PATH_MAX];
	int r = ask(c, verb, key_path(k, rest, path), body, &answer, err);

	if (r)
		return err_wrap(err, r, "%s %s", resources[k->kind].kind, k->name);
	if (k->kind < KINDS_WATCHED)
		store_update(c->store, k->kind, answer);
	return 0;
}

int api_get(struct controller *c, const struct key *k, cJSON **ret, struct err *err)
{
	char path[RESOURCE_PATH_MAX];

	return kube_ask(c->kube, &(struct kube_request){.path = key_path(k, "", path), .timeout_ns = CALL_NS},
			ret, err);
}

int api_get_namespace(struct controller *c, const char *name, cJSON **ret, struct err *err)
{
	char path[RESOURCE_PATH_MAX];

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s", name);
	return kube_ask(c->kube, &(struct kube_request){.path = path, .timeout_ns = CALL_NS}, ret, err);
}

int api_get_secret(struct controller *c, const char *namespace_, const char *name, cJSON **ret,
		   struct err *err)
{
	char path[RESOURCE_PATH_MAX];

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s/secrets/%s", namespace_, name);
	return kube_ask(c->kube, &(struct kube_request){.path = path, .timeout_ns = CALL_NS}, ret, err);
}

char *api_secret_value(const cJSON *secret, const char *name)
{
	const char *encoded = json_string(json_member(json_at(secret, "data"), name));
	char *value = mem_calloc(BASE64_DECODED_MAX(strlen(encoded)) + 1, 1);
	size_t len = 0;

	if (!value || base64_decode(encoded, value, &len))
		return mem_free(value);
	value[len] = 0;
	return value;
}

/* A webhook's message may quote the Secret. Cuts it before the first word that could be a key, in hex or base64. */
static void cut_at_key(char *message)
{
	for (size_t len; *message; message += MAX(len, 1u)) {
		len = strspn(message, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/");
		if (len >= KEY_LEN_MIN ||
		    (len && !message[len] && strpbrk(message, "0123456789") && len > 3)) {
			*message = 0;
			return;
		}
	}
}

int api_apply_secret(struct controller *c, const char *namespace_, const char *name, const cJSON *values,
		     struct err *err)
{
	char path[RESOURCE_PATH_MAX];

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s/secrets/%s" APPLY, namespace_, name);
	cJSON *secret = values ? json_make("{'apiVersion': 'v1', 'kind': 'Secret', 'type': $s, "
					   "'metadata': {'name': $s}, 'stringData': $j}",
					   SECRET_TYPE_S3, name, values)
			       : NULL;
	struct err why = {0};
	int r = ask(c, KUBE_APPLY, path, secret, NULL, &why);
	if (!r)
		return 0;
	cut_at_key(why.text);
	blocked_note(c, namespace_, err_wrap(&why, r, "Secret %s", name), &why);
	return err_set(err, r, "%s", why.text);
}

/* NULL: out of memory, and @object is freed. */
static cJSON *named(const struct key *k, cJSON *object)
{
	bool good = json_put(object, "apiVersion", json_make("$s", resources[k->kind].api_version)) &&
		    json_put(object, "kind", json_make("$s", resources[k->kind].kind)) &&
		    json_put(cJSON_GetObjectItemCaseSensitive(object, "metadata"), "name",
			     json_make("$s", k->name));

	return good ? object : kube_json_free(object);
}

int api_apply(struct controller *c, const struct key *k, cJSON *object, struct err *err)
{
	struct err why = {0};
	int r = change(c, KUBE_APPLY, k, APPLY, named(k, object), &why);

	if (r && k->kind != KIND_GUARD) /* drain.c reports those for each node */
		blocked_note(c, k->namespace_, r, &why);
	return r ? err_set(err, r, "%s", why.text) : 0;
}

int api_delete(struct controller *c, enum kind kind, const cJSON *object, struct err *err)
{
	const struct key k = key_of_object(kind, object);
	char path[RESOURCE_PATH_MAX];

	if (resource_is_leaving(object))
		return 0;
	int r = ask(c, KUBE_DELETE, key_path(&k, "", path),
		    json_make("{'preconditions': {'uid': $s}}", json_text(object, "metadata.uid")), NULL,
		    err);
	return r == -ENOENT ? 0 : r;
}

int api_delete_within(struct controller *c, enum kind kind, const cJSON *object, uint64_t grace_s,
		      struct err *err)
{
	const struct key k = key_of_object(kind, object);
	char path[RESOURCE_PATH_MAX];
	int r = ask(c, KUBE_DELETE, key_path(&k, "", path),
		    json_make("{'preconditions': {'uid': $s}, 'gracePeriodSeconds': $u}",
			      json_text(object, "metadata.uid"), grace_s),
		    NULL, err);

	return r == -ENOENT ? 0 : r;
}

int api_merge(struct controller *c, const struct key *k, cJSON *patch, struct err *err)
{
	struct err why = {0};
	int r = change(c, KUBE_MERGE, k, "?fieldManager=" FIELD_MANAGER, patch, &why);

	if (r)
		blocked_note(c, k->namespace_, r, &why);
	return r ? err_set(err, r, "%s", why.text) : 0;
}

int api_scale(struct controller *c, enum kind kind, const cJSON *object, uint64_t replicas, struct err *err)
{
	const struct key k = key_of_object(kind, object);
	char path[RESOURCE_PATH_MAX];
	cJSON *patch = json_make("{'metadata': {'resourceVersion': $s}, 'spec': {'replicas': $u}}",
				 json_text(object, "metadata.resourceVersion"), replicas);

	return ask(c, KUBE_MERGE, key_path(&k, "/scale?fieldManager=" FIELD_MANAGER, path), patch, NULL, err);
}

int api_merge_status(struct controller *c, const struct key *k, cJSON *patch, struct err *err)
{
	char path[RESOURCE_PATH_MAX];

	return ask(c, KUBE_MERGE, key_path(k, "/status?fieldManager=" FIELD_MANAGER, path), patch, NULL, err);
}

/* Not by applying: who has applied a copy of the object owns the finalizer too, and it would stay. */
int api_finalizer(struct controller *c, const struct work *w, bool wanted, struct err *err)
{
	const cJSON *before = json_at(w->object, "metadata.finalizers");

	if (json_lists(before, FINALIZER) == wanted)
		return 0;
	CLEANUP(kube_json_free) cJSON *list = json_make(wanted ? "['" FINALIZER "']" : "[]");
	json_for_each (one, before)
		if (strcmp(json_string(one), FINALIZER) != 0 &&
		    !json_put(list, NULL, cJSON_Duplicate(one, true)))
			return -ENOMEM;
	cJSON *patch = list ? json_make("{'metadata': {'resourceVersion': $s, 'finalizers': $j}}",
					json_text(w->object, "metadata.resourceVersion"), list)
			    : NULL;
	int r = api_merge(c, &w->key, patch, err);
	return r == -ENOENT ? 0 : r;
}

/* ---- events ---- */

static struct told_event *note_event(struct controller *c, const struct event *e, int64_t now_ns)
{
	const struct hash256 note = event_note_hash(e->note);
	const struct hash_part parts[] = {
		{e->uid, strlen(e->uid)}, {e->reason, strlen(e->reason)}, {&note, sizeof note}};
	uint64_t hash = get_le64(hash256_of_parts(parts, LENGTH(parts)).bytes);
	struct told_event *t = c->events;

	while (t < c->events + EVENTS_KEPT && (t->hash != hash || now_ns - t->first_ns > SERIES_NS))
		t++;
	if (t == c->events + EVENTS_KEPT) {
		t = &c->events[c->event_count++ % EVENTS_KEPT];
		*t = (struct told_event){.hash = hash, .first_ns = now_ns};
	}
	t->count++;
	return t;
}

static cJSON *event_new(const struct controller *c, const struct event *e, const char *name, const char *now)
{
	const struct resource *r = &resources[e->of->kind];

	return json_make(
		"{'apiVersion': 'events.k8s.io/v1', 'kind': 'Event', 'metadata': {'name': $s}, 'eventTime': $s,"
		" 'type': $s, 'reason': $s, 'note': $s, 'action': 'Reconcile',"
		" 'reportingController': 'larder.dev/operator', 'reportingInstance': $s,"
		" 'regarding': {'apiVersion': $s, 'kind': $s, 'namespace': $s, 'name': $s, 'uid': $s}}",
		name, now, reason_warns(e->reason) ? "Warning" : "Normal", e->reason, e->note,
		c->config->holder, r->api_version, r->kind, e->of->namespace_, e->of->name, e->uid);
}

bool api_event(struct controller *c, const struct event *e)
{
	int64_t now_ns = clock_wall_ns();
	struct told_event *t = note_event(c, e, now_ns);
	char name[48], path[RESOURCE_PATH_MAX], now[JSON_TIME_MAX];
	bool is_first = t->count == 1;
	struct err err = {0};

	if (e->once && !is_first)
		return false;
	(void)snprintf(name, sizeof name, "larder.%016" PRIx64 "%" PRIx64, t->hash, (uint64_t)t->first_ns);
	(void)snprintf(path, sizeof path, "/apis/events.k8s.io/v1/namespaces/%s/events%s%s",
		       e->of->namespace_[0] ? e->of->namespace_ : "default", is_first ? "" : "/",
		       is_first ? "" : name);
	(void)json_time_format(now_ns, true, now);
	int r = ask(c, is_first ? KUBE_PLAIN : KUBE_MERGE, path,
		    is_first ? event_new(c, e, name, now)
			     : json_make("{'series': {'count': $u, 'lastObservedTime': $s}}", t->count, now),
		    NULL, &err);
	if (r) {
		*t = (struct told_event){0};
		log_write(LOG_WARN, "cannot record an event", LOG_STR("why", err_words(&err, r)), NULL);
	}
	return true;
}

void api_claim_event(struct controller *c, const cJSON *volume, const char *reason, const char *fmt, ...)
{
	const cJSON *ref = json_at(volume, "spec.claimRef");
	const struct key claim = key_of(KIND_CLAIM, json_text(ref, "namespace"), json_text(ref, "name"));
	char note[EVENT_NOTE_MAX];
	va_list arguments;

	if (!*claim.name || json_is(volume, "status.phase", "Released"))
		return;
	va_start(arguments, fmt);
	(void)vsnprintf(note, sizeof note, fmt, arguments);
	va_end(arguments);
	(void)api_event(c, &(struct event){&claim, json_text(ref, "uid"), reason, note, true});
}

/* What only says that nothing is wrong, or what another condition says too, is no event. */
static bool is_worth_an_event(const cJSON *condition, const cJSON *status, const cJSON *before)
{
	const char *reason = json_text(condition, "reason"), *type = json_text(condition, "type");
	const cJSON *was = condition_find(before, type);

	json_for_each (other, json_at(status, "conditions")) {
		if (other == condition)
			break;
		if (json_is(other, "reason", reason))
			return false;
	}
	if (reason_warns(reason))
		return condition_is_news(condition, before) ||
		       !json_is(was, "message", json_text(condition, "message"));
	return condition_is_news(condition, before) &&
	       (reason_warns(json_text(was, "reason")) || json_is(condition, "reason", "Committed") ||
		json_is(condition, "reason", "Done") || json_is(condition, "type", "Drained"));
}

/* ---- statuses ---- */

static bool has_news(const cJSON *status, const cJSON *before)
{
	static const char *const fields[] = {"observedGeneration", "version",          "run",
					     "attempts",           "nextScheduleTime", "sync",
					     "metadataId",         "retainedDatasets", "sourceClaims",
					     "orphanedBytes"};
	const cJSON *conditions = json_at(status, "conditions");
	bool news = cJSON_GetArraySize(conditions) != cJSON_GetArraySize(json_at(before, "conditions"));

	for (size_t i = 0; i < LENGTH(fields); i++) {
		const cJSON *is = json_at(status, fields[i]), *was = json_at(before, fields[i]);
		news = news || ((is || was) && !cJSON_Compare(is, was, true));
	}
	json_for_each (condition, conditions)
		news = news || condition_is_news(condition, before);
	return news;
}

static int write_status(struct controller *c, struct work *w, const struct status *s, int64_t pace_ns,
			struct err *err)
{
	const cJSON *before = json_at(w->object, "status");
	int64_t wait_ns = w->memo->written_ns + pace_ns - clock_mono_ns();

	if (s->failed)
		return err_set(err, -ENOMEM, "out of memory");
	if (cJSON_Compare(s->json, before, true))
		return 0;
	if (wait_ns > 0 && !has_news(s->json, before)) {
		work_again(w, wait_ns);
		return 1;
	}
	cJSON *object = json_make("{'metadata': {'uid': $s}, 'status': $j}",
				  json_text(w->object, "metadata.uid"), s->json);
	int r = change(c, KUBE_APPLY, &w->key, "/status" APPLY, named(&w->key, object), err);
	if (r)
		return r;
	w->memo->written_ns = clock_mono_ns();
	json_for_each (condition, json_at(s->json, "conditions"))
		if (is_worth_an_event(condition, s->json, before))
			(void)api_event(c, &(struct event){&w->key, json_text(w->object, "metadata.uid"),
							   json_text(condition, "reason"),
							   json_text(condition, "message"), false});
	return 0;
}

int api_status(struct controller *c, struct work *w, struct status *s, int64_t pace_ns, struct err *err)
{
	int r = write_status(c, w, s, pace_ns, err);

	status_done(s);
	return r;
}
