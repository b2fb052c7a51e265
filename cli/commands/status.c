#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/sync_delays.h"
#include "cli/commands.h"
#include "cli/commands/job_text.h"
#include "cli/commands/status_tasks.h"
#include "cli/node_client.h"
#include "cli/output/cache_totals.h"
#include "cli/output/json.h"
#include "cli/output/terminal.h"
#include "common/base/human.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/base/version.h"
#include "common/source/store_profile.h"

static const char *phase_name(Larder__V1__DatasetStatus__Phase phase)
{
	static const char *const names[] = {"pending", "syncing", "ready", "failed"};
	return (unsigned)phase < LENGTH(names) ? names[phase] : "unknown";
}

static void say(const char *before, const char *text)
{
	(void)fputs(before, stdout);
	term_text(stdout, text, strlen(text));
	(void)fputc('\n', stdout);
}

static const char *const conflict_words[] = {
	[LARDER__V1__CONFLICTS__KIND__COVERED] = "hidden by a later source",
	[LARDER__V1__CONFLICTS__KIND__BESIDE] = "clashing with a directory",
	[LARDER__V1__CONFLICTS__KIND__ESCAPED] = "escaped",
	[LARDER__V1__CONFLICTS__KIND__LEFT_OUT] = "left out",
};

/* "  names: 3 beside a folder, 2 escaped; ..." where there are any. */
static void print_conflicts(const Larder__V1__DatasetStatus *d, bool named)
{
	char count[HUMAN_COUNT_MAX];
	const char *before = "  names: ";
	size_t below = 0;

	for (size_t i = 0; i < d->n_conflicts; i++) {
		const Larder__V1__Conflicts *c = d->conflicts[i];
		if (!c->count || (unsigned)c->kind >= LENGTH(conflict_words))
			continue;
		(void)printf("%s%s %s%s", before, human_count(c->count, count), conflict_words[c->kind],
			     c->earlier ? " (as of the last full sync)" : "");
		before = ", ";
		below += c->n_first;
	}
	if (before[0] == ',')
		(void)puts(!named ? "; larder status --conflicts lists them" : below ? ":" : "");
	for (size_t i = 0; i < d->n_conflicts; i++)
		for (size_t j = 0; j < d->conflicts[i]->n_first; j++) {
			const Larder__V1__Conflicts *c = d->conflicts[i];
			(void)printf("    %s, source %u: ",
				     (unsigned)c->kind < LENGTH(conflict_words) ? conflict_words[c->kind]
										: "?",
				     c->first[j]->source);
			term_text(stdout, c->first[j]->path.data, c->first[j]->path.len);
			(void)fputc('\n', stdout);
		}
}

static void print_holders(const Larder__V1__DatasetStatus *d)
{
	char local[16], peers[16], store[16], held[16];

	if (!d->n_holders)
		return;
	bytes_format(d->local_bytes, local);
	bytes_format(d->peer_bytes, peers);
	bytes_format(d->source_bytes, store);
	(void)printf("  this node read %s from its cache, %s from peers, %s from the store\n", local, peers,
		     store);
	bytes_format(d->cross_zone_bytes, peers);
	if (d->cross_zone_bytes)
		(void)printf("  %s came from other zones%s\n", peers,
			     d->write ? ""
				      : "; cache.placement: Zone, with a cache node in each, avoids that");
	for (size_t i = 0; i < d->n_holders; i++) {
		bytes_format(d->holders[i]->bytes, held);
		(void)printf("  %s", held);
		say(" on node ", d->holders[i]->node);
	}
}

static void print_store_facts(const Larder__V1__StoreProfile *p, enum store_fact fact, const char *title)
{
	const char *const facts[][2] = {
#define X(name, text) {p->name, text},
		STORE_FACTS(X)
#undef X
	};
	size_t count = 0;

	for (size_t i = 0; i < LENGTH(facts); i++)
		if (strcmp(facts[i][0], store_fact_text(fact)) == 0)
			(void)printf("%s%s", count++ ? ", " : title, facts[i][1]);
	if (count)
		(void)putchar('\n');
}

static void print_write_summary(const Larder__V1__WriteStatus *w)
{
	char bytes[16], age[16];
	int64_t age_s = (clock_wall_ns() - w->oldest_pending_ns) / NS_PER_S;
	bool scratch = strcmp(w->mode, "Scratch") == 0 || strcmp(w->mode, "Cache") == 0;

	if (w->second_copies)
		(void)printf("  writable (%s, a second copy where another node has room): ", w->mode);
	else
		(void)printf("  writable (%s, replicas: %u): ", w->mode, w->replicas);
	bytes_format(scratch ? w->bytes : w->pending_bytes, bytes);
	if (!w->available)
		(void)printf("data group %u of the masters is unavailable; see larder master status\n",
			     w->group);
	else if (scratch)
		(void)printf("%s, %s\n", human_amount(w->files, "file").text, bytes);
	else if (w->pending_changes && !w->oldest_pending_ns)
		(void)puts("everything is uploaded, except empty files that are still open");
	else if (w->pending_changes)
		(void)printf("%s (%s) not uploaded yet, the oldest for %s\n",
			     human_amount(w->pending_changes, "change").text, bytes,
			     human_seconds((uint64_t)MAX(age_s, 0), age));
	else
		(void)puts("everything is uploaded");
	if (w->available && w->oldest_pending_ns && age_s > 0)
		(void)printf("  losing the cluster now would cost the work of the last %s\n", age);
}

static void print_writes(const Larder__V1__WriteStatus *w)
{
	char count[HUMAN_COUNT_MAX], bytes[16];

	print_write_summary(w);
	if (w->last_error[0])
		say("  warning: uploads are failing: ", w->last_error);
	if (w->missing_blobs)
		(void)puts("  warning: some written data is on no running node; larder lost names the files");
	else if (w->short_blobs)
		(void)puts("  warning: some written data has too few copies");
	else if (w->delayed_blobs)
		(void)printf("  warning: %s pieces of written data have too few copies, "
			     "until a stopped node returns or --repair-delay has passed\n",
			     human_count(w->delayed_blobs, count));
	bytes_format(w->single_bytes, bytes);
	if (w->single_bytes)
		(void)printf("  data without a second copy: %s\n", bytes);
	if (w->away_node[0])
		say("  warning: reads and uploads wait for a node that is away; "
		    "if it is gone for good, run: larder master remove-node ",
		    w->away_node);
	if (w->hidden_directories)
		(void)printf("  warning: %" PRIu64
			     " %s hidden, because another cluster has not finished the upload; "
			     "see larder pending and larder leftovers\n",
			     w->hidden_directories,
			     w->hidden_directories == 1 ? "directory is" : "directories are");
	if (w->marked_directories)
		(void)printf("  directories that other clusters do not see until they are complete: %" PRIu64
			     "; see larder pending\n",
			     w->marked_directories);
	if (w->quiet_conflicts)
		(void)printf("  copies left by killed rewrites, and notices: %" PRIu64
			     "; see larder pending\n",
			     w->quiet_conflicts);
	if (w->failed_changes && w->pending_changes > w->failed_changes)
		(void)puts("  later commit files and deletions wait for a failed change "
			   "in their scope; write.scopes gives each job its own");
	if (w->refuses_writes)
		(void)puts("  warning: the store refuses all uploads, so new writes fail "
			   "(after 15 minutes, if it has accepted some before)");
	if (w->staging_full)
		(void)puts("  warning: this node's staging area or disk is full, "
			   "so its writes wait, go to other nodes or fail");
	if (w->failed_changes || w->open_conflicts)
		(void)printf("  warning: %s, and %s in conflict or undone; see larder pending\n",
			     human_amount(w->failed_changes, "failed change").text,
			     human_amount(w->open_conflicts, "file").text);
	if (w->format_obstacle[0])
		say("  warning: the metadata has an older format, so some features are off (see docs/releases.md): ",
		    w->format_obstacle);
	if (w->conflicts) {
		(void)printf("  %s", human_amount(w->conflicts, "conflict").text);
		say(" or unfinished writes so far; the last: ", w->last_conflict);
	}
}

static const char *following_text(const Larder__V1__DatasetStatus *d)
{
	if (d->following == LARDER__V1__DATASET_STATUS__FOLLOWING__NEVER)
		return "; spec.sync.interval is 0s, so only larder sync picks up later changes";
	return "";
}

static const char *delay_text(const Larder__V1__DatasetStatus *d)
{
	static const char *const texts[] = {
#define X(name, reason, text) [LARDER__V1__DATASET_STATUS__SYNC_DELAY__##name] = (text),
		SYNC_DELAYS(X)
#undef X
	};

	return (size_t)d->sync_delay < LENGTH(texts) ? texts[d->sync_delay] : "";
}

static void print_next_sync(const Larder__V1__DatasetStatus *d)
{
	bool is_automatic = d->following == LARDER__V1__DATASET_STATUS__FOLLOWING__AUTOMATIC;
	int64_t left_s = (d->next_sync_ns - clock_wall_ns()) / NS_PER_S;
	char left[16];

	if (!d->next_sync_ns)
		return;
	if (left_s > 0)
		(void)printf("  next sync in %s%s%s; larder sync starts one at once\n",
			     human_seconds((uint64_t)left_s, left), is_automatic ? " if it is in use" : "",
			     delay_text(d));
	else
		(void)printf("  next sync: %s\n", is_automatic && !d->syncing ? "at its next use" : "now");
}

/* A listing that finds no change makes no version, and only the node that made it knows its time. */
static void print_listing_age(const Larder__V1__DatasetStatus *d)
{
	int64_t listed_ns = MAX(d->synced_ns, d->committed_ns);
	char age[16];

	if (!d->version || d->on_demand || !listed_ns)
		return;
	(void)printf("  listed %s%s ago%s\n", d->synced_ns ? "" : "at most ",
		     human_seconds((uint64_t)MAX((clock_wall_ns() - listed_ns) / NS_PER_S, 0), age),
		     following_text(d));
	print_next_sync(d);
}

/* The size of a pinned version is 0 until the node has counted it. */
static void print_version(const Larder__V1__DatasetStatus *d)
{
	char bytes[16], shown[16];
	bool is_pinned = d->shown_version && d->shown_version != d->version;

	bytes_format(d->bytes, bytes);
	bytes_format(d->shown_bytes, shown);
	if (is_pinned)
		(void)printf(", version %llu%s%s (pinned; the latest is",
			     (unsigned long long)d->shown_version, d->shown_bytes ? ", " : "",
			     d->shown_bytes ? shown : "");
	(void)printf("%s version %llu, %s, %s%s", is_pinned ? "" : ",", (unsigned long long)d->version,
		     human_amount(d->files, "file").text, bytes, is_pinned ? ")" : "");
}

static void print_dataset(const Larder__V1__DatasetStatus *d, bool named)
{
	char cached[16], charged[16], source[16];

	uint64_t available = d->shown_version ? d->available_bytes : d->cached_bytes; /* it has no versions */
	bytes_format(available, cached);
	bytes_format(d->source_bytes, source);
	(void)printf("%s/%s: %s", d->namespace_, d->name, phase_name(d->phase));
	bytes_format(d->charged_bytes, charged);
	if (d->version && !d->on_demand)
		print_version(d);
	if (d->version && d->on_demand)
		(void)printf(", listed on demand, %s cached, %s from the source", charged, source);
	else if (d->version)
		(void)printf(", %u%% cached (%s%s%s), %s from the source",
			     d->shown_version ? d->cached_percent : human_percent(available, d->bytes),
			     cached, d->charged_bytes < d->cached_bytes ? ", shared: counts as " : "",
			     d->charged_bytes < d->cached_bytes ? charged : "", source);
	else if (d->sync_objects)
		(void)printf(", %s found", human_amount(d->sync_objects, "object").text);
	(void)fputc('\n', stdout);
	print_listing_age(d);
	if (d->write)
		print_writes(d->write);
	if (d->write && d->write->available)
		cache_totals_print(stdout, d->write);
	if (d->store) {
		print_store_facts(d->store, FACT_YES, "  store has: ");
		print_store_facts(d->store, FACT_NO, "  store lacks: ");
		print_store_facts(d->store, FACT_UNKNOWN, "  store not yet tested for: ");
	}
	if (d->follows_events)
		(void)printf("  change events: %llu received, lag %.1f s\n", (unsigned long long)d->events,
			     (double)d->event_lag_ns / 1e9);
	print_holders(d);
	if (d->message[0])
		say("  ", d->message);
	for (size_t i = 0; i < d->n_warnings; i++)
		say("  warning: ", d->warnings[i]);
	print_conflicts(d, named);
	if (d->preload) {
		(void)fputs("  preload of version ", stdout);
		job_print_preload(stdout, d->preload);
	}
	for (size_t i = 0; i < d->n_unacted; i++)
		say("  ignored fields: ", d->unacted[i]);
}

static void print_tier(const Larder__V1__TierStatus *t)
{
	char used[16], most[16], objects[HUMAN_COUNT_MAX];

	bytes_format(t->bytes_used, used);
	bytes_format(t->bytes_max, most);
	(void)printf("tier %s %s: %s of %s (%u%%), %s", t->kind, t->name, used, most,
		     human_percent(t->bytes_used, t->bytes_max), human_amount(t->objects, "object").text);
	if (t->bytes_usable < t->bytes_max) {
		bytes_format(t->bytes_usable, most);
		(void)printf(", warning: limited to %s to leave free space on its file system (--keep-free)",
			     most);
	}
	if (t->evicted)
		(void)printf(", %s evicted", human_count(t->evicted, objects));
	if (t->lingering_bytes) {
		bytes_format(t->lingering_bytes, used);
		(void)printf(", %s evicted but still open", used);
	}
	if (t->spared)
		(void)printf(", %s spared", human_count(t->spared, objects));
	if (t->moved)
		(void)printf(", %s from other tiers", human_count(t->moved, objects));
	if (t->failed || t->read_only) {
		int64_t since = (clock_wall_ns() - t->since_ns) / NS_PER_S;
		(void)printf(", %s %s ago: %s", t->failed ? "FAILED and taken offline" : "became read-only",
			     human_seconds(since > 0 ? (uint64_t)since : 0, used), t->error);
	} else if (t->failures) {
		(void)printf(", recovered after %s failures", human_count(t->failures, objects));
	}
	(void)fputc('\n', stdout);
}

/* When, how long not used, how large, and what it is. */
static void print_object(const Larder__V1__CachedObject *o, int64_t now)
{
	char age[16], idle[16], bytes[16];
	int64_t until = o->left_ns ? o->left_ns : now, left = (now - o->left_ns) / NS_PER_S,
		unused = (until - o->used_ns) / NS_PER_S;

	bytes_format(o->bytes, bytes);
	human_seconds(unused > 0 ? (uint64_t)unused : 0, idle);
	if (o->left_ns)
		(void)printf("  %s ago (%s), ", human_seconds(left > 0 ? (uint64_t)left : 0, age), o->cause);
	else
		(void)fputs("  ", stdout);
	(void)printf("%s, last used %s%s, %s%s", bytes, idle, o->left_ns ? " before" : " ago", o->dataset,
		     o->dataset[0] ? ": " : "");
	say("", o->key[0] ? o->key : "(name unknown)");
}

static void print_left(const Larder__V1__StatusReply *s)
{
	int64_t now = clock_wall_ns();

	(void)puts(s->n_left ? "recently evicted:" : "nothing was evicted");
	for (size_t i = 0; i < s->n_left; i++)
		print_object(s->left[i], now);
}

static void print_next(const Larder__V1__TierStatus *t)
{
	int64_t now = clock_wall_ns();

	if (t->n_next)
		(void)puts("  next to evict:");
	for (size_t i = 0; i < t->n_next; i++)
		print_object(t->next[i], now);
}

/* "quota team (vision, nlp): 12.0 GiB of 500 GiB (2%), floor 100 GiB" */
static void print_quota(const Larder__V1__QuotaStatus *q)
{
	char used[16], most[16], floor[16];

	(void)printf("quota %s (", q->name);
	for (size_t i = 0; i < q->n_namespaces; i++)
		(void)printf("%s%s", i ? ", " : "", q->namespaces[i]);
	bytes_format(q->used_bytes, used);
	bytes_format(q->limit_bytes, most);
	(void)printf("): %s", used);
	if (q->limit_bytes)
		(void)printf(" of %s (%u%%)", most, human_percent(q->used_bytes, q->limit_bytes));
	if (q->floor_bytes) {
		bytes_format(q->floor_bytes, floor);
		(void)printf(", floor %s", floor);
	}
	if (q->floor_counts_bytes < q->floor_bytes) {
		bytes_format(q->floor_counts_bytes, floor);
		(void)printf(" (reduced to %s: the sum of all floors exceeds the cache size)", floor);
	}
	(void)fputc('\n', stdout);
}

#define FALLBACKS_SHOWN 5 /* peers that are named in the text; JSON has all */

static void print_rdma(const Larder__V1__NodeStatus *n)
{
	size_t using = 0, fallbacks = 0;

	for (size_t i = 0; i < n->n_peer_links; i++)
		using += strcmp(n->peer_links[i]->transport, "rdma") == 0;
	if (n->rdma[0])
		term_line(stdout, "  RDMA: %s; used for %zu of %zu connected peers", n->rdma, using,
			  n->n_peer_links);
	if (n->rdma_error[0])
		term_line(stdout, "  warning: cannot use RDMA, so data travels over TCP: %s", n->rdma_error);
	for (size_t i = 0; !n->rdma_error[0] && i < n->n_peer_links; i++) {
		const Larder__V1__PeerLink *l = n->peer_links[i];
		if (l->fallback[0] && fallbacks++ < FALLBACKS_SHOWN)
			term_line(stdout, "  warning: data from %s travels over TCP, not RDMA: %s", l->node,
				  l->fallback);
	}
	if (fallbacks > FALLBACKS_SHOWN)
		(void)printf("  warning: the same holds for %zu more peers; see --output json\n",
			     fallbacks - FALLBACKS_SHOWN);
}

static void print_node(const Larder__V1__NodeStatus *n)
{
	char up[16], orphaned[16];
	int64_t seconds = (clock_wall_ns() - n->started_ns) / NS_PER_S;

	(void)printf("node: version %s, up %s, worker pid %u, supervisor pid %u", n->version,
		     human_seconds(seconds > 0 ? (uint64_t)seconds : 0, up), n->worker_pid,
		     n->supervisor_pid);
	if (n->worker_restarts)
		(void)printf(", %s (%s replayed)", human_amount(n->worker_restarts, "restart").text,
			     human_amount(n->requests_recovered, "request").text);
	for (size_t i = 0; i < n->n_without; i++)
		(void)printf("%s%s", i ? ", " : "; without ", n->without[i]);
	(void)fputc('\n', stdout);
	if (n->draining && n->drain_waits_for[0])
		term_line(stdout, "  draining: it still mounts %s, or holds data written to it",
			  n->drain_waits_for);
	else if (n->draining)
		(void)puts("  draining: larder drain tells when the node can be stopped");
	for (size_t i = 0; i < n->n_advice; i++)
		term_line(stdout, "  warning: %s; %s", n->advice[i]->message, n->advice[i]->remedy);
	print_rdma(n);
	if (n->listen_error[0])
		term_line(stdout, "  warning: cannot listen for peers: %s", n->listen_error);
	bytes_format(n->orphaned_bytes, orphaned);
	if (n->orphaned_bytes)
		(void)printf(
			"  warning: %s of staged data belong to no file that the masters know; see larder pending\n",
			orphaned);
	if (n->gateway_file_error[0])
		term_line(stdout, "  warning: %s", n->gateway_file_error);
	if (n->gateway_failures[0])
		term_line(stdout, "  warning: %s", n->gateway_failures);
	if (!n->masters[0])
		return;
	(void)fputs("  warning: heartbeats to the masters are failing: ", stdout);
	term_text(stdout, n->masters, strlen(n->masters));
	(void)fputc('\n', stdout);
}

static bool has_versions(const Larder__V1__StatusReply *s, const char *dataset)
{
	for (size_t i = 0; i < s->n_datasets; i++) {
		const char *rest = text_after(dataset, s->datasets[i]->namespace_);
		if (rest && *rest == '/' && strcmp(rest + 1, s->datasets[i]->name) == 0)
			return !s->datasets[i]->on_demand;
	}
	return true;
}

static void print_mount(const Larder__V1__StatusReply *s, const Larder__V1__Mount *m)
{
	(void)printf("mount %s: %s, ", m->target, m->dataset);
	if (has_versions(s, m->dataset))
		(void)printf("version %llu, ", (unsigned long long)m->version);
	(void)fputs(m->profile, stdout);
	if (strcmp(m->profile, "LargeFiles") == 0)
		(void)printf("%s, %s open", m->passthrough ? " with passthrough" : "",
			     human_amount(m->opens, "file").text);
	if (strcmp(m->profile, m->profile_anew) != 0)
		(void)printf("; a new mount would use %s", m->profile_anew);
	if (*m->readers)
		(void)printf("\n  readable by %s%s%s", m->readers, *m->writers ? "; writable by " : "",
			     m->writers);
	(void)fputc('\n', stdout);
}

static void print_status(const Larder__V1__StatusReply *s, bool objects, bool conflicts)
{
	for (size_t i = 0; i < s->n_datasets; i++)
		print_dataset(s->datasets[i], conflicts);
	if (!s->n_datasets)
		(void)puts("no dataset");
	for (size_t i = 0; i < s->n_quotas; i++)
		print_quota(s->quotas[i]);
	for (size_t i = 0; i < s->n_mounts; i++)
		print_mount(s, s->mounts[i]);
	for (size_t i = 0; i < s->n_tiers; i++) {
		print_tier(s->tiers[i]);
		print_next(s->tiers[i]);
	}
	if (objects)
		print_left(s);
	if (s->node)
		print_node(s->node);
}

/* Names of conflicts are asked for one dataset at a time: those of many would not fit into a message. */
static int name_conflicts(struct rpc_client *c, Larder__V1__StatusReply *s, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < s->n_datasets && !r; i++) {
		Larder__V1__StatusReply *one;
		struct dataset_ref ref = {.path = ""};
		(void)snprintf(ref.namespace_, sizeof ref.namespace_, "%s", s->datasets[i]->namespace_);
		(void)snprintf(ref.name, sizeof ref.name, "%s", s->datasets[i]->name);
		r = node_status(c, &ref, (struct node_status_more){.conflicts = true}, NODE_CALL_NS, &one,
				err);
		if (r == -ENOENT) { /* it went meanwhile */
			r = 0;
			continue;
		}
		if (r)
			break;
		if (one->n_datasets == 1) {
			Larder__V1__DatasetStatus *named = one->datasets[0];
			one->datasets[0] = s->datasets[i];
			s->datasets[i] = named;
		}
		larder__v1__status_reply__free_unpacked(one, NULL);
	}
	return r;
}

static int show(const struct common_options *o, const struct dataset_ref *only, struct err *err)
{
	char name[NAME_LABEL_MAX + 1];
	CLEANUP(rpc_client_free) struct rpc_client *c = NULL;
	Larder__V1__StatusReply *reply;

	int r = node_connect(o->instance, name, &c, err);
	if (!r)
		r = node_status(c, only, (struct node_status_more){.objects = o->objects}, NODE_CALL_NS,
				&reply, err);
	if (r)
		return r;
	if (o->conflicts)
		r = name_conflicts(c, reply, err);
	if (r) {
		larder__v1__status_reply__free_unpacked(reply, NULL);
		return r;
	}
	if (o->json) {
		json_message(stdout, &reply->base);
		(void)fputc('\n', stdout);
	} else {
		print_status(reply, o->objects, o->conflicts);
	}
	larder__v1__status_reply__free_unpacked(reply, NULL);
	return fflush(stdout) ? err_set(err, -errno, "writing: %s", err_text(-errno)) : 0;
}

int status_command(const struct command *self, int argc, char **argv)
{
	struct common_options o;
	struct dataset_ref only;
	struct err err = {0};

	int status = dataset_options_read(self, argc, argv, OPERAND_WHOLE, &o);
	if (status >= 0)
		return status;
	int r = o.operand ? dataset_ref_parse_name(o.operand, &only, &err) : 0;
	if (o.tasks && (o.operand || o.objects || o.conflicts))
		r = err_set(&err, -EINVAL,
			    "--tasks shows the whole node; omit the dataset, --objects and --conflicts");
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	rpc_init();
	r = o.tasks ? status_print_tasks(o.instance, o.json, &err) : show(&o, o.operand ? &only : NULL, &err);
	rpc_done();
	return r ? command_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

int version_command(const struct command *self, int argc, char **argv)
{
	struct common_options o;
	int status = common_options_read(self, argc, argv, 0, 0, &o);

	if (status >= 0)
		return status;
	(void)version_print("larder", o.json);
	return EXIT_GOOD;
}
