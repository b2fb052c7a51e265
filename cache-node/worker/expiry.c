#include "cache-node/worker/expiry.h"

#include <errno.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/sync/changed_keys.h"
#include "cache-node/tree/tree.h"
#include "cache-node/write/events.h"
#include "common/doctor/events.h"

#define QUERY_KEYS_MAX 256u
#define SENT_KEYS_MAX  2048u /* with more, everything expires */

struct announcement {
	const struct console *console;
	Larder__V1__PeerQuery query;
	ProtobufCBinaryData keys[QUERY_KEYS_MAX];
	size_t bytes;
	int status;
	struct err *err;
};

static void note_report(void *announcement, const char *node, const Larder__V1__PeerReport *report)
{
	struct announcement *a = announcement;

	if (!report)
		a->status = err_set(a->err, -EHOSTUNREACH, "node %s does not respond", node);
}

static void send_keys(struct announcement *a)
{
	if (a->query.n_changed_keys)
		console_ask_peers(a->console, NULL, &a->query, note_report, a);
	a->query.n_changed_keys = a->bytes = 0;
}

static void add_key(struct announcement *a, const char *key)
{
	const size_t room = PEER_REQUEST_MAX / 2;
	size_t len = strlen(key) < room ? strlen(key) : 0;

	if (a->query.n_changed_keys == QUERY_KEYS_MAX || a->bytes + len > room)
		send_keys(a);
	a->keys[a->query.n_changed_keys++] = (ProtobufCBinaryData){len, (uint8_t *)ns_text(key)};
	a->bytes += len + 3;
}

/* The masters tell the nodes about a writable dataset. Only `larder doctor`, which may run on any of them, needs its key. */
int expiry_apply(void *console, struct node_dataset *d, const struct changed_keys *events, struct err *err)
{
	struct announcement a = {.console = console, .query = LARDER__V1__PEER_QUERY__INIT, .err = err};
	bool is_writable = node_dataset_current_spec(d, NULL)->write.enabled;
	CLEANUP(volume_unref) struct volume *v = NULL;
	struct changed_keys unknown = {0};

	if (is_writable)
		(void)!volumes_get(a.console->parts->volumes, d, &v, NULL);
	volume_filter_events(v, events, &unknown);
	changed_keys_sort(&unknown);
	const struct changed_keys *keys = is_writable ? events : &unknown;
	bool expires_all = !is_writable && (keys->all || keys->count > SENT_KEYS_MAX);
	int r = changed_keys_any(&unknown) ? tree_expire(d, &unknown, err) : 0;

	a.query.dataset = ns_text(node_dataset_name(d));
	a.query.changed_keys = a.keys;
	for (size_t i = 0; !expires_all && i < keys->count; i++) {
		if (doctor_note_event(keys->items[i].key) || !is_writable)
			add_key(&a, keys->items[i].key);
		expires_all = !is_writable && (keys->items[i].is_directory || a.status);
	}
	if (expires_all)
		add_key(&a, "");
	send_keys(&a);
	changed_keys_done(&unknown);
	return r || is_writable ? r : a.status;
}

void expiry_answer_peer(const struct console *c, const Larder__V1__PeerQuery *q,
			Larder__V1__PeerReport *report)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(c->parts->datasets, q->dataset);
	struct changed_keys keys = {0};

	for (const ProtobufCBinaryData *k = q->changed_keys; k < q->changed_keys + q->n_changed_keys; k++)
		changed_keys_add(&keys, k->len ? (const char *)k->data : "", k->len, !k->len);
	for (size_t i = 0; i < keys.count; i++)
		(void)doctor_note_event(keys.items[i].key);
	report->accepted =
		!d || node_dataset_current_spec(d, NULL)->write.enabled || tree_expire(d, &keys, NULL) == 0;
	changed_keys_done(&keys);
}
