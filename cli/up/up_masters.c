/*
 * The masters and the operator of an instance (docs/design/versions.md). One master alone serves at unix
 * sockets; those of --masters at the usual ports, each in its namespace.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "cli/up/up.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/frame/resolve.h"
#include "common/master/masters.h"
#include "common/tls/request.h"

#define DOMAIN  "larder.local"
#define LIFE_S  (3600 * 86400LL) /* nobody could renew them; they end with the run folder */
#define TOLD    "master/told"    /* the operator makes it */
#define ASK_NS  NS_PER_S
#define STOP_MS 10000
#define JOIN_NS (60 * NS_PER_S)

static uint32_t count_of(const struct up *u)
{
	return MAX(u->o->masters, 1u);
}

static void address_of(const struct up *u, size_t which, bool api, char ret[UP_ADDRESS_MAX])
{
	char host[16];

	up_net_host(u, which, host);
	if (u->o->nodes)
		(void)snprintf(ret, UP_ADDRESS_MAX, "%s:%s", host, api ? "7070" : "7069");
	else
		(void)snprintf(ret, UP_ADDRESS_MAX, "unix:%.80s/master/%s.sock", u->run,
			       api ? "api" : "raft");
}

/* ---- identities ---- */

/* From when they hold. A clock that was ahead when the machine started is set back later, and nobody could make others then. */
static int64_t long_ago_s(void)
{
	return MAX(clock_wall_ns() / NS_PER_S - 365 * 86400LL, 86400LL);
}

static int certify(const struct up *u, const struct authority *a, enum tls_role role, const char *name,
		   const char *folder, struct err *err)
{
	static const char *const files[] = {"tls.key", "tls.crt", "ca.crt"};
	const struct authority_wish w = {.role = role, .name = name, .now_s = long_ago_s(), .life_s = LIFE_S};
	int r = up_make_folder(u, folder, 0700, false, err);

	if (r)
		return r;
	CLEANUP(fd_close) int fd = openat(u->run_fd, folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	r = fd < 0 ? err_set(err, -errno, "%s", err_text(-errno)) : tls_request_here(a, fd, &w, err);
	for (size_t i = 0; !r && i <= LENGTH(files); i++)
		if (fchownat(fd, i < LENGTH(files) ? files[i] : ".", u->o->uid, u->o->gid,
			     AT_SYMLINK_NOFOLLOW) < 0)
			r = err_set(err, -errno, "%s", err_text(-errno));
	return r ? err_wrap(err, r, "creating %s/%s", u->run, folder) : 0;
}

int up_certify(struct up *u, struct err *err)
{
	CLEANUP(authority_free) struct authority *a = NULL;
	char name[16], folder[48];
	int r = up_make_folder(u, "identity", 0755, false, err);

	if (!r)
		r = authority_new(DOMAIN, long_ago_s(), &a, err);
	if (!r)
		r = certify(u, a, TLS_OPERATOR, "up", INSTANCE_OPERATOR, err);
	for (uint32_t i = 1; !r && i <= count_of(u); i++) {
		(void)snprintf(name, sizeof name, "%u", i);
		(void)snprintf(folder, sizeof folder, "identity/master-%u", i);
		r = certify(u, a, TLS_MASTER, name, folder, err);
	}
	for (uint32_t i = 1; !r && i <= MAX(u->o->nodes, 1u); i++) {
		(void)snprintf(name, sizeof name, "node-%u", i);
		(void)snprintf(folder, sizeof folder, "identity/%s", name);
		r = certify(u, a, TLS_NODE, name, folder, err);
	}
	return r;
}

/* ---- masters ---- */

static void describe_master(struct up *u, uint32_t i)
{
	struct child *c = &u->children[UP_MASTER + i];
	char raft[UP_ADDRESS_MAX], api[UP_ADDRESS_MAX], other[UP_ADDRESS_MAX];
	size_t len = strlen(u->masters);

	address_of(u, UP_MASTER + i, false, raft);
	address_of(u, UP_MASTER + i, true, api);
	(void)snprintf(u->masters + len, sizeof u->masters - len, "%s%s", i ? "," : "", api);
	c->uid = u->o->uid;
	c->gid = u->o->gid;
	if (u->o->nodes)
		child_arg(c, "--state=%s/master-%u", u->o->state, i + 1);
	else
		child_arg(c, "--state=%s/master", u->o->state);
	child_arg(c, "--identity=%s/identity/master-%u", u->run, i + 1);
	child_arg(c, "--address=%s", raft);
	child_arg(c, "--listen=%s", raft);
	child_arg(c, "--api=%s", api);
	child_arg(c, "--segment=4Mi");
	if (u->o->hold_format)
		child_arg(c, "--hold-format");
	if (!i)
		child_arg(c, "--found");
	for (uint32_t k = 0; k < count_of(u); k++) {
		address_of(u, UP_MASTER + k, true, other);
		if (k != i)
			child_arg(c, "--join=%s", other);
	}
	up_log_args(u, c);
}

bool up_master_listens(const struct up *u, size_t which)
{
	const struct timeval timeout = {.tv_sec = 1};
	char address[UP_ADDRESS_MAX];
	struct sockaddr_storage at;
	socklen_t len;

	address_of(u, which, true, address);
	if (resolve_numeric(address, &at, &len, NULL))
		return false;
	CLEANUP(fd_close) int fd = socket(at.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	return fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) == 0 &&
	       connect(fd, (const struct sockaddr *)&at, len) == 0;
}

int up_start_masters(struct up *u, struct err *err)
{
	int r = 0;

	for (uint32_t i = 0; !r && i < count_of(u); i++) {
		describe_master(u, i);
		r = i == 1 ? up_wait(u, UP_MASTER, up_holder_answers, "answer", err)
			   : 0; /* whom the others ask */
		if (!r)
			r = up_start_child(u, UP_MASTER + i, err);
	}
	if (r)
		return r;
	r = fd_write_file(u->run_fd, INSTANCE_MASTERS, u->masters, strlen(u->masters), 0644);
	return r ? err_set(err, r, "writing %s/" INSTANCE_MASTERS ": %s", u->run, err_text(r)) : 0;
}

/* Until they say that it is so, which it may be since an earlier run. */
static int change(struct up *u, struct masters *m, Larder__V1__ChangeMemberRequest *q, struct err *err)
{
	int64_t until_ns = clock_mono_ns() + JOIN_NS;

	for (;;) {
		struct err said = {0};
		int r = masters_tell(m, "ChangeMember", &q->base, ASK_NS, &said);
		if (!r)
			return 0;
		if (!masters_gave_no_answer(r) || clock_mono_ns() > until_ns)
			return err_set(err, r, "adding master %llu: %s", (unsigned long long)q->member,
				       err_words(&said, r));
		r = up_turn(u, 0, err);
		if (r)
			return r;
	}
}

int up_connect_masters(const struct up *u, const char *identity, struct tls **ret_tls, struct masters **ret,
		       struct err *err)
{
	char list[sizeof u->masters];
	const char *addresses[MASTERS_KNOWN_MAX + 1];

	memcpy(list, u->masters, sizeof list);
	int r = masters_split(list, addresses);
	if (!r)
		r = tls_open(identity, ret_tls, err);
	return r ? r
		 : masters_new(&(struct masters_config){.addresses = addresses, .tls = *ret_tls}, ret, err);
}

static int make_group(struct up *u, struct err *err)
{
	CLEANUP(tls_free) struct tls *tls = NULL;
	CLEANUP(masters_free) struct masters *m = NULL;
	char path[INSTANCE_PATH_MAX], raft[UP_ADDRESS_MAX];

	instance_path(u->o->name, INSTANCE_OPERATOR, path);
	int r = up_connect_masters(u, path, &tls, &m, err);
	for (uint32_t i = 1; !r && i < count_of(u); i++) {
		Larder__V1__ChangeMemberRequest q = LARDER__V1__CHANGE_MEMBER_REQUEST__INIT;
		address_of(u, UP_MASTER + i, false, raft);
		q.kind = LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__ADD;
		q.member = i + 1;
		q.raft_address = raft;
		r = change(u, m, &q, err);
		q.kind = LARDER__V1__CHANGE_MEMBER_REQUEST__KIND__PROMOTE;
		if (!r)
			r = change(u, m, &q, err);
	}
	return r;
}

/* ---- the operator ---- */

bool up_has_told(struct up *u, size_t which)
{
	(void)which;
	return faccessat(u->run_fd, TOLD, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

static void describe_operator(struct up *u, bool discards)
{
	struct child *c = &u->children[UP_OPERATOR];

	child_done(c);
	child_arg(c, "%s", c->program);
	c->uid = u->o->uid;
	c->gid = u->o->gid;
	child_arg(c, "--files=%s/files", u->run);
	child_arg(c, "--masters=%s", u->masters);
	child_arg(c, "--identity=%s/" INSTANCE_OPERATOR, u->run);
	child_arg(c, "--ready=%s/" TOLD, u->run);
	if (discards)
		child_arg(c, "--discard-pending");
	if (u->o->nodes <= 1)
		child_arg(c, "--nodes=1");
	else
		child_arg(c, "--same-identity");
	up_log_args(u, c);
}

void up_stop_operator(struct up *u)
{
	child_stop(&u->children[UP_OPERATOR], STOP_MS);
	u->children[UP_OPERATOR].restart_ns = 0;
}

int up_restart_operator(struct up *u, bool discards, struct err *err)
{
	up_stop_operator(u);
	(void)unlinkat(u->run_fd, TOLD, 0);
	describe_operator(u, discards);
	int r = up_start_child(u, UP_OPERATOR, err);
	if (r && !u->children[UP_OPERATOR].pid)
		child_died(&u->children[UP_OPERATOR], clock_mono_ns());
	return r;
}

int up_start_operator(struct up *u, struct err *err)
{
	int r = 0;

	describe_operator(u, u->o->discard_pending);
	for (uint32_t i = 0; !r && i < count_of(u); i++)
		r = up_wait(u, UP_MASTER + i, up_holder_answers, "answer", err);
	if (!r && count_of(u) > 1)
		r = make_group(u, err);
	if (!r)
		r = up_release_pins(u, err);
	return r ? r : up_start_child(u, UP_OPERATOR, err);
}

int up_wait_told(struct up *u, struct err *err)
{
	return up_wait(u, UP_OPERATOR, up_has_told, "send the Datasets to the masters", err);
}
