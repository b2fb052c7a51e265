/*
 * larder master - how the masters stand, and who belongs to them. It speaks with them over the network, as whom the identity says.
 */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "cli/commands.h"
#include "common/base/human.h"
#include "cli/host/instance.h"
#include "cli/output/json.h"
#include "cli/commands/master_backup.h"
#include "cli/output/terminal.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/nearest.h"
#include "common/base/quantity.h"
#include "common/master/differing.h"
#include "common/master/masters.h"
#include "common/master/way_back.h"
#include "common/rpc/rpc.h"

#define LOOK_NS     (2 * NS_PER_S)   /* for one master that may be gone */
#define ASK_NS      (20 * NS_PER_S)  /* an election and more */
#define SNAPSHOT_NS (120 * NS_PER_S) /* to write all that the masters hold */
#define SILENCE_NS  (25 * NS_PER_S)  /* until the masters have noticed that a node is silent */
#define JOIN_NS     (600 * NS_PER_S) /* for a new master to get everything */

struct work {
	const struct common_options *o;
	struct tls *tls;
	struct masters *masters;
	uint64_t number; /* the operand of most actions; 0: none */
};

static int ask(struct work *w, const char *method, ProtobufCMessage *request,
	       const ProtobufCMessageDescriptor *type, int64_t timeout_ns, void *ret, struct err *err)
{
	return masters_ask(w->masters, method, request, type, timeout_ns, ret, err);
}

static void print_json(const ProtobufCMessage *m)
{
	json_message(stdout, m);
	(void)fputc('\n', stdout);
}

/* ---- looking ---- */

/* What the master at @address says, NULL: nothing. */
static Larder__V1__GroupReply *look_at(struct work *w, const char *address, struct err *err)
{
	const Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	ProtobufCMessage *m = NULL;

	if (masters_ask_one(w->masters, address, "Group", &q.base, &larder__v1__group_reply__descriptor,
			    LOOK_NS, &m, err) != 0)
		return NULL;
	return (Larder__V1__GroupReply *)(void *)m;
}

static int look(struct work *w, Larder__V1__GroupReply **ret, struct err *err)
{
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;

	return ask(w, "Group", &q.base, &larder__v1__group_reply__descriptor, ASK_NS, ret, err);
}

static void print_data_group(const Larder__V1__DataGroup *g, uint64_t self)
{
	char entries[HUMAN_COUNT_MAX], bytes[16];
	const char *role = g->leader == self ? "leader" : "follower";

	bytes_format(g->state_bytes, bytes);
	if (g->error[0])
		term_line(stdout, "  data group %u: STOPPED: %s", g->number, g->error);
	else
		term_line(stdout, "  data group %u: %s, %zu voters, entry %s, %s", g->number,
			  g->leader ? role : "no known leader", g->n_voters, human_count(g->applied, entries),
			  bytes);
	if (g->differs_from)
		term_line(stdout, "  data group %u: ITS STATE DIFFERS from that of master %llu", g->number,
			  (unsigned long long)g->differs_from);
}

static void print_master(const Larder__V1__Member *m, const Larder__V1__GroupReply *g, const struct err *err)
{
	char entries[HUMAN_COUNT_MAX], records[HUMAN_COUNT_MAX], bytes[16], left[16];

	(void)printf("master %llu (%s): ", (unsigned long long)m->id,
		     m->address[0] ? m->address : "address unknown");
	if (!g) {
		term_text(stdout, err->text, strlen(err->text));
		(void)fputc('\n', stdout);
		return;
	}
	int64_t seconds = (g->certificate_ends_ns - clock_wall_ns()) / NS_PER_S;
	bytes_format(g->state_bytes, bytes);
	(void)printf("%s, version %s, entry %s, %s records, %s, state %016llx, certificate for %s%s%s",
		     g->leader == m->id ? "leads"
		     : !g->leader       ? "no known leader"
		     : m->learner       ? "learner, not voting yet"
					: "follows",
		     g->version, human_count(g->applied, entries), human_count(g->records, records), bytes,
		     (unsigned long long)g->hash, human_seconds(seconds > 0 ? (uint64_t)seconds : 0, left),
		     g->disk_full ? "; ITS DISK IS FULL" : "",
		     g->repairing ? "; ITS LOG IS DAMAGED, it cannot vote until a leader repairs it" : "");
	if (g->differs_from)
		(void)printf("; ITS STATE DIFFERS from that of master %llu",
			     (unsigned long long)g->differs_from);
	(void)fputc('\n', stdout);
	for (size_t i = 0; i < g->n_data_groups; i++)
		print_data_group(g->data_groups[i], g->self);
}

static void print_revoked(const Larder__V1__Revoked *r)
{
	for (size_t i = 0; i < r->n_holders; i++) {
		(void)fputs("revoked: ", stdout);
		term_text(stdout, r->holders[i], strlen(r->holders[i]));
		(void)fputc('\n', stdout);
	}
}

/* Each master answers for itself: what one says of another may be old. */
static int status(struct work *w, struct err *err)
{
	Larder__V1__GroupReply *any;
	char way[WAY_BACK_MAX] = "";
	struct way_best best = {.any = false};
	size_t whole = 0;
	bool differ = false;
	int r = look(w, &any, err);

	if (r)
		return r;
	if (w->o->json)
		(void)fputs("{\"masters\": [", stdout);
	for (size_t i = 0; i < any->n_members; i++) {
		const Larder__V1__Member *m = any->members[i];
		Larder__V1__GroupReply silent = LARDER__V1__GROUP_REPLY__INIT;
		struct err why = {0};
		Larder__V1__GroupReply *g = look_at(w, m->address, &why);
		silent.self = m->id;
		differ |= g && master_differs(g);
		whole += g && !g->repairing;
		if (g && way_back_is_better(g, &best))
			way_back(g, way);
		if (w->o->json) {
			(void)fputs(i ? ", " : "", stdout);
			json_message(stdout, g ? &g->base : &silent.base);
		} else {
			print_master(m, g, &why);
		}
		if (g)
			larder__v1__group_reply__free_unpacked(g, NULL);
	}
	if (w->o->json)
		(void)fputs("]}\n", stdout);
	else if (!any->leader && 2 * whole <= any->n_members && way[0])
		(void)printf("the masters have no quorum; if the other disks are permanently lost, %s\n",
			     way);
	if (!w->o->json && any->revoked)
		print_revoked(any->revoked);
	larder__v1__group_reply__free_unpacked(any, NULL);
	if (differ && !w->o->json)
		(void)puts(MASTERS_DIFFER "; see \"Masters that differ\" in docs/guides/masters.md");
	return differ ? EXIT_FAILED : 0;
}

/* Who leads knows how far the others are. */
static int look_at_leader(struct work *w, Larder__V1__GroupReply **ret, struct err *err)
{
	int r = look(w, ret, err);

	for (size_t i = 0; !r && i < (*ret)->n_members; i++) {
		const Larder__V1__Member *m = (*ret)->members[i];
		if (m->id != (*ret)->leader || m->id == (*ret)->self)
			continue;
		Larder__V1__GroupReply *g = look_at(w, m->address, NULL);
		if (!g)
			break;
		larder__v1__group_reply__free_unpacked(*ret, NULL);
		*ret = g;
		break;
	}
	return r;
}

static int members(struct work *w, struct err *err)
{
	Larder__V1__GroupReply *g;
	char entries[HUMAN_COUNT_MAX], all[HUMAN_COUNT_MAX];
	int r = look_at_leader(w, &g, err);

	if (r)
		return r;
	if (w->o->json)
		print_json(&g->base);
	for (size_t i = 0; !w->o->json && i < g->n_members; i++) {
		const Larder__V1__Member *m = g->members[i];
		(void)printf("%4llu  %-24s %-8s", (unsigned long long)m->id, m->raft_address,
			     m->id == g->leader ? "leads"
			     : m->learner       ? "learns"
						: "votes");
		if (g->self == g->leader && m->id != g->leader)
			(void)printf("  has %s of %s entries", human_count(m->acknowledged, entries),
				     human_count(g->committed, all));
		(void)puts(m->reached ? "" : ", unreachable");
	}
	larder__v1__group_reply__free_unpacked(g, NULL);
	return 0;
}

/* ---- changing ---- */

static int change(struct work *w, Larder__V1__ChangeMemberRequest__Kind kind, const char *address,
		  int64_t timeout_ns, struct err *err)
{
	Larder__V1__ChangeMemberRequest q = LARDER__V1__CHANGE_MEMBER_REQUEST__INIT;
	ProtobufCMessage *m;

	q.kind = kind;
	q.member = w->number;
	if (address)
		q.raft_address = (char *)(uintptr_t)address; /* only read */
	int r = ask(w, "ChangeMember", &q.base, &larder__v1__empty__descriptor, timeout_ns, &m, err);
	if (!r)
		protobuf_c_message_free_unpacked(m, NULL);
	return r;
}

static void say_done(const struct work *w, const char *what)
{
	if (w->o->json)
		(void)command_print_new_json(
			json_make("{'master': $u, 'state': $s}", (uint64_t)w->number, what));
	else
		(void)printf("master %llu %s\n", (unsigned long long)w->number, what);
}

/* It has no vote before it has got all, which is shown meanwhile. */
static int add(struct work *w, struct err *err)
{
	struct progress_line line = progress_line_on(stderr);
	int64_t end_ns = clock_mono_ns() + JOIN_NS;
	int r = change(w, LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD, w->o->more[0], ASK_NS, err);

	if (r)
		return r;
	do {
		r = change(w, LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__PROMOTE, NULL, NS_PER_S, err);
		if (r)
			progress_line_show(&line, err->text, clock_mono_ns());
	} while (masters_gave_no_answer(r) && clock_mono_ns() < end_ns);
	progress_line_clear(&line);
	if (!r)
		say_done(w, "votes");
	return r;
}

static int remove_master(struct work *w, struct err *err)
{
	int r = change(w, LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__REMOVE, NULL, ASK_NS, err);

	if (!r)
		say_done(w, "is removed");
	return r;
}

static int transfer(struct work *w, struct err *err)
{
	Larder__V1__MoveLeadershipRequest q = LARDER__V1__MOVE_LEADERSHIP_REQUEST__INIT;
	Larder__V1__MoveLeadershipReply *m;

	q.member = w->number;
	int r = ask(w, "MoveLeadership", &q.base, &larder__v1__move_leadership_reply__descriptor, ASK_NS, &m,
		    err);
	if (r)
		return r;
	w->number = m->leader;
	larder__v1__move_leadership_reply__free_unpacked(m, NULL);
	say_done(w, "leads");
	return 0;
}

static int snapshot(struct work *w, struct err *err)
{
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	Larder__V1__TakeSnapshotReply *m;
	int r = ask(w, "TakeSnapshot", &q.base, &larder__v1__take_snapshot_reply__descriptor, SNAPSHOT_NS, &m,
		    err);

	if (r)
		return r;
	if (w->o->json)
		print_json(&m->base);
	else
		(void)printf("snapshot taken at entry %llu\n", (unsigned long long)m->index);
	larder__v1__take_snapshot_reply__free_unpacked(m, NULL);
	return 0;
}

static int set_revoked(struct work *w, bool revoked, struct err *err)
{
	Larder__V1__RevokeRequest q = LARDER__V1__REVOKE_REQUEST__INIT;

	q.holder = (char *)(uintptr_t)w->o->operand; /* only read */
	q.readmit = !revoked;
	int r = masters_tell(w->masters, "Revoke", &q.base, ASK_NS, err);
	if (r)
		return r;
	if (w->o->json)
		return command_print_new_json(json_make(revoked ? "{'holder': $s, 'revoked': true}"
								: "{'holder': $s, 'revoked': false}",
							q.holder));
	(void)printf("certificates of %s are %s\n", q.holder, revoked ? "revoked" : "accepted again");
	return 0;
}

static int revoke_holder(struct work *w, struct err *err)
{
	return set_revoked(w, true, err);
}

static int readmit_holder(struct work *w, struct err *err)
{
	return set_revoked(w, false, err);
}

/* A node counts as alive until it has missed its heartbeats for a while, which this waits out. */
static int remove_node(struct work *w, struct err *err)
{
	Larder__V1__RemoveNodeRequest q = LARDER__V1__REMOVE_NODE_REQUEST__INIT;
	int64_t end_ns = clock_mono_ns() + SILENCE_NS;
	int r;

	q.node = (char *)(uintptr_t)w->o->operand; /* only read */
	while ((r = masters_tell(w->masters, "RemoveNode", &q.base, ASK_NS, err)) == -EBUSY &&
	       clock_mono_ns() < end_ns)
		(void)nanosleep(&(struct timespec){.tv_nsec = 500 * NS_PER_MS}, NULL);
	if (r)
		return err_wrap(err, r, "cannot remove %.100s", q.node);
	if (w->o->json)
		return command_print_new_json(json_make("{'node': $s, 'state': 'gone'}", q.node));
	(void)printf("node %s is gone; larder pending and larder lost show what only it had\n", q.node);
	return 0;
}

/* Any master can give one, as long as one of them leads. */
static int backup(struct work *w, struct err *err)
{
	Larder__V1__GroupReply *g;
	int64_t end_ns = clock_mono_ns() + ASK_NS;
	int r = look(w, &g, err);

	if (r)
		return r;
	do {
		if (r)
			(void)nanosleep(&(struct timespec){.tv_nsec = 200 * NS_PER_MS}, NULL);
		r = master_backup_fetch(g, w->tls, w->o, err);
	} while ((r == -ERR_NOT_LEADER || r == -ERR_UNREACHABLE || r == -EAGAIN) && clock_mono_ns() < end_ns);
	larder__v1__group_reply__free_unpacked(g, NULL);
	return r;
}

/* ---- words ---- */

static const struct action {
	const char *name;
	int (*run)(struct work *w, struct err *err); /* with the masters; NULL: it needs none */
	int least, most;                             /* operands after the name */
	bool has_word;                               /* the first of them is no number: a file or a holder */
	const char *takes;
} actions[] = {
	{"status", status, 0, 0, false, "no arguments"},
	{"members", members, 0, 0, false, "no arguments"},
	{"transfer", transfer, 0, 1, false, "a number"},
	{"add", add, 2, 2, false, "a number and HOST:PORT"},
	{"remove", remove_master, 1, 1, false, "a number"},
	{"remove-node", remove_node, 1, 1, true, "the name of a cache node"},
	{"snapshot", snapshot, 0, 0, false, "no arguments"},
	{"revoke", revoke_holder, 1, 1, true, "ROLE/NAME"},
	{"readmit", readmit_holder, 1, 1, true, "ROLE/NAME"},
	{"backup", backup, 1, 1, true, "a file"},
	{"verify", NULL, 1, 1, true, "a file"},
	{"restore", NULL, 2, 2, true, "a file, the number of a master and --state DIR"},
};

static const struct action *find(const char *name, struct err *err)
{
	const char *names[LENGTH(actions)];

	for (size_t i = 0; i < LENGTH(actions); i++) {
		names[i] = actions[i].name;
		if (strcmp(actions[i].name, name) == 0)
			return &actions[i];
	}
	const char *meant = nearest_word(name, names, LENGTH(names));
	if (meant)
		(void)err_set(err, -EINVAL, "unknown action \"%.80s\"; did you mean \"%s\"?", name, meant);
	else
		(void)err_set(err, -EINVAL, "unknown action \"%.80s\"; see: larder master --help", name);
	return NULL;
}

static int read_number(const char *text, uint64_t *ret, struct err *err)
{
	char *end;

	errno = 0;
	*ret = strtoull(text, &end, 10);
	return isdigit((unsigned char)text[0]) && !*end && !errno && *ret
		       ? 0
		       : err_set(err, -EINVAL, "\"%.80s\" is not a master number", text);
}

/* The operands of common_options begin with the action; those behind it move up. */
static int read_words(struct common_options *o, const struct action **ret, uint64_t *ret_number,
		      struct err *err)
{
	const struct action *a = find(o->operand, err);
	int count = o->operand_count - 1;

	if (!a)
		return -EINVAL;
	bool needs_state = a->has_word && a->most == 2;
	if (count < a->least || count > a->most || (a->run != backup && needs_state != (o->state != NULL)))
		return err_set(err, -EINVAL, "%s takes %s%s; see: larder master --help", a->name, a->takes,
			       o->state && !needs_state && a->run != backup ? ", and no --state" : "");
	*ret = a;
	o->operand = o->more[0];
	o->more[0] = o->more[1];
	return count > a->has_word ? read_number(a->has_word ? o->more[0] : o->operand, ret_number, err) : 0;
}

/* The masters of an instance, and its operator's identity. 0; -ENOENT: it has none, or does not run. */
static int of_instance(const struct common_options *o, char **ret_list, char ret_identity[INSTANCE_PATH_MAX],
		       struct err *err)
{
	instance_root_select(o->instance);
	CLEANUP(fd_close) int root = instance_root_open();
	char name[NAME_LABEL_MAX + 1], path[INSTANCE_PATH_MAX];
	size_t len;
	int r = instance_choose(root, o->instance, name, err);

	if (r)
		return r;
	instance_path(name, INSTANCE_MASTERS, path);
	instance_path(name, INSTANCE_OPERATOR, ret_identity);
	r = fd_read_file(AT_FDCWD, path, PATH_MAX, ret_list, &len);
	if (r == -ENOENT)
		return err_set(err, r, "instance %s is not running, or has no masters of its own", name);
	return r ? err_set(err, r, "%s: %s", path, err_text(r)) : 0;
}

static int run(const struct action *a, struct work *w, struct err *err)
{
	const struct common_options *o = w->o;
	CLEANUP(free_str) char *list = NULL;
	CLEANUP(tls_free) struct tls *tls = NULL;
	const char *addresses[MASTERS_KNOWN_MAX + 1];
	char own[INSTANCE_PATH_MAX];
	int r = o->masters || o->identity ? -ENOENT : of_instance(o, &list, own, err);

	if (r && (r != -ENOENT || (o->instance && !o->masters && !o->identity)))
		return r;
	const char *identity = !r ? own : o->identity ? o->identity : IDENTITY_DEFAULT;
	if (r)
		list = mem_strdup(o->masters ? o->masters : MASTERS_DEFAULT);
	*err = (struct err){0};
	if (!list)
		return -ENOMEM;
	if (masters_split(list, addresses))
		return err_set(err, -EINVAL, "--masters must be 1 to %u comma-separated addresses",
			       MASTERS_KNOWN_MAX);
	r = tls_open(identity, &tls, err);
	if (!r)
		r = masters_new(&(struct masters_config){.addresses = addresses, .tls = tls}, &w->masters,
				err);
	w->tls = tls;
	if (!r)
		r = a->run(w, err);
	w->masters = masters_free(w->masters);
	return r;
}

int master_command(const struct command *self, int argc, char **argv)
{
	const struct action *a = NULL;
	struct common_options o;
	struct err err = {0};
	struct work w = {.o = &o};

	int status = common_options_read(self, argc, argv, 1, 3, &o);
	if (status >= 0)
		return status;
	int r = read_words(&o, &a, &w.number, &err);
	if (r)
		return command_fail(EXIT_USAGE, &err, r);
	if (a->run && !o.state) {
		rpc_init();
		r = run(a, &w, &err);
		rpc_done();
	} else {
		r = master_backup_locally(a->name, &o, &err);
	}
	if (r >= 0 && fflush(stdout) != 0)
		r = err_set(&err, -errno, "writing: %s", err_text(-errno));
	return r < 0 ? command_fail(EXIT_FAILED, &err, r) : r;
}
