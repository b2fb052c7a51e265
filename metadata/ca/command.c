#include "metadata/ca/command.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "common/base/clock.h"
#include "common/base/daemon_options.h"
#include "common/base/fd.h"
#include "common/base/quantity.h"
#include "metadata/ca/secret.h"
#include "metadata/ca/store.h"
#include "metadata/ca/tokens.h"

static const char synopsis[] =
	"usage: larder-master ca init --ca DIR --domain DOMAIN\n"
	"       larder-master ca issue ROLE NAME FOLDER --ca DIR [--host HOST]... [--days N]\n"
	"       larder-master ca token NODE --ca DIR [--hours N]\n"
	"       larder-master ca rotate --ca DIR\n"
	"       larder-master ca show --ca DIR [--output text|json]\n";

#define INIT_ATTEMPTS 5
#define DAYS_MAX      3650
#define HOURS_MAX     (30 * 24)

struct words {
	const char *dir, *domain;
	const char *hosts[AUTHORITY_HOSTS_MAX + 1];
	size_t host_count;
	struct ca_secret secret; /* .name NULL: there is none */
	struct kube_config kubernetes;
	uint64_t days, hours;
	bool json;
	char **operands;
	int operand_count;
	int64_t now_s;
};

static void when(int64_t s, char out[32])
{
	time_t t = (time_t)s;
	struct tm tm = {0};

	(void)gmtime_r(&t, &tm);
	(void)strftime(out, 32, "%Y-%m-%d %H:%M UTC", &tm);
}

/* ---- what there is to do ---- */

static int init(const struct words *w, struct err *err)
{
	if (!w->domain)
		return err_set(err, -EINVAL,
			       "--domain is missing: a name for this installation, like larder.example");
	int r = w->secret.version[0] ? 0 : store_make(w->dir, w->domain, w->now_s, err);
	if (r == -EEXIST && w->secret.name) /* left by an attempt that could not store it */
		r = 0;
	if (!r && w->secret.name)
		(void)printf("Secret %s/%s %s\n", w->secret.namespace_, w->secret.name,
			     w->secret.version[0] ? "already contains a CA" : "now contains a new CA");
	else if (!r)
		(void)printf("%s contains the CA for %s; next, issue a certificate for the first master: "
			     "larder-master ca issue master 1 FOLDER --ca %s\n",
			     w->dir, w->domain, w->dir);
	return r;
}

static int take_role(const char *word, enum tls_role *ret, struct err *err)
{
	char text[TLS_ROLES_MAX];

	for (unsigned role = TLS_MASTER; role <= TLS_CLIENT; role *= 2)
		if (strcmp(word, tls_roles_text(role, text)) == 0) {
			*ret = (enum tls_role)role;
			return 0;
		}
	return err_set(err, -EINVAL, "\"%.50s\" is not a role; use master, node, operator or client", word);
}

static int issue(const struct words *w, struct err *err)
{
	const char *folder = w->operands[2];
	struct authority_wish wish = {.name = w->operands[1],
				      .hosts = w->hosts,
				      .now_s = w->now_s,
				      .life_s = (int64_t)w->days * 86400};
	int r = take_role(w->operands[0], &wish.role, err);
	char until[32];

	if (r)
		return r;
	if (mkdir(folder, 0700) < 0 && errno != EEXIST)
		return err_set(err, -errno, "%s: %s", folder, err_text(errno));
	CLEANUP(fd_close) int fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return err_set(err, -errno, "%s: %s", folder, err_text(errno));
	r = store_issue(w->dir, fd, &wish, err);
	when(w->now_s + wish.life_s, until);
	if (!r)
		(void)printf("%s is the identity of %s %s until %s; next: start it with --identity %s\n",
			     folder, w->operands[0], wish.name, until, folder);
	return r;
}

/* The token alone goes to standard output, for whoever reads it by a program. */
static int token(const struct words *w, struct err *err)
{
	char secret[TOKEN_SIZE];
	int r = store_tell(w->dir, w->now_s, err);

	if (!r)
		r = tokens_new(w->dir, w->operands[0], w->now_s, w->now_s + (int64_t)w->hours * 3600, secret,
			       err);
	if (r)
		return r;
	(void)printf("%s\n", secret);
	explicit_bzero(secret, sizeof secret);
	(void)fprintf(
		stderr,
		"single-use token for node %s, valid for %llu h; next: give it to the node with %s/ca.crt\n",
		w->operands[0], (unsigned long long)w->hours, w->dir);
	return 0;
}

static int rotate(const struct words *w, struct err *err)
{
	int64_t until_s;
	char until[32];
	int r = store_rotate(w->dir, w->now_s, &until_s, err);

	if (r)
		return r;
	when(until_s, until);
	(void)printf("the CA was rotated, and the old one is trusted until %s; next: before then, renew "
		     "certificates with \"ca issue\" (nodes, and masters with --ca, renew automatically)\n",
		     until);
	return 0;
}

static int show(const struct words *w, struct err *err)
{
	CLEANUP(authority_free) struct authority *a = NULL;
	char print[HASH256_HEX], end[32], old_end[32];
	int r = store_read(w->dir, &a, err);

	if (r)
		return r;
	const struct authority_status is = authority_status(a);
	int64_t old_end_s = is.old_end_s > w->now_s ? is.old_end_s : 0;
	hash256_hex(&is.fingerprint, print);
	if (w->json) {
		(void)printf("{\"domain\":\"%s\",\"fingerprint\":\"%s\",\"begins_s\":%lld,\"ends_s\":%lld,"
			     "\"old_ends_s\":%lld}\n",
			     is.domain, print, (long long)is.begin_s, (long long)is.end_s,
			     (long long)old_end_s);
		return 0;
	}
	when(is.end_s, end);
	when(old_end_s, old_end);
	(void)printf("domain       %s\nfingerprint  %s\nvalid until  %s\n", is.domain, print, end);
	if (old_end_s)
		(void)printf("previous CA  is trusted until %s\n", old_end);
	return 0;
}

static const struct action {
	const char *name;
	int operands;
	bool changes; /* the authority */
	int (*run)(const struct words *w, struct err *err);
} actions[] = {{"init", 0, true, init},
	       {"issue", 3, false, issue},
	       {"token", 1, false, token},
	       {"rotate", 0, true, rotate},
	       {"show", 0, false, show}};

static int run_on_secret(const struct action *a, struct words *w, struct err *err)
{
	CLEANUP(kube_free) struct kube *kube = NULL;

	if (a->run == token || w->days > 1)
		return err_set(err, -EINVAL,
			       "--secret supports neither tokens nor certificates of more than a day; pods "
			       "authenticate with their service accounts");
	int r = kube_new(&w->kubernetes, &kube, err);
	w->secret.kube = kube;
	if (r)
		return r;
	/* All masters run init when they start. Those that lose the race adopt the winner's CA. */
	for (int attempt = 1;; attempt++) {
		r = ca_secret_fetch(&w->secret, w->dir, err);
		if (!r)
			r = a->run(w, err);
		if (!r && a->changes)
			r = ca_secret_store(&w->secret, w->dir, w->now_s, err);
		if (r != -ERR_CONFLICT || a->run != init || attempt == INIT_ATTEMPTS)
			return r;
	}
}

/* ---- words ---- */

static const char *parse_secret(const struct daemon_option *o, char *value)
{
	char *slash = strchr(value, '/');

	if (!slash)
		return "must be NAMESPACE/NAME";
	*slash = 0;
	*(struct ca_secret *)o->to = (struct ca_secret){.namespace_ = value, .name = slash + 1};
	return NULL;
}

static const char *parse_host(const struct daemon_option *o, char *value)
{
	struct words *w = o->to;

	if (w->host_count == AUTHORITY_HOSTS_MAX)
		return "at most 16 hosts are allowed";
	w->hosts[w->host_count++] = value;
	return NULL;
}

int ca_command(int argc, char **argv)
{
	struct words w = {
		.days = 1, .hours = 1, .kubernetes.server = "pod", .now_s = clock_wall_ns() / NS_PER_S};
	struct err err = {0};
	const struct daemon_option options[] = {
		{"ca", "DIR", "directory of the certificate authority (CA)", .text = &w.dir},
		{"secret", "NS/NAME",
		 "keep the CA in this Secret and ca.crt in a ConfigMap of that name; DIR gets a copy",
		 .parse = parse_secret, .to = &w.secret},
		{"kubernetes", "URL", "with --secret: the API server, https://HOST[:PORT] or pod",
		 .text = &w.kubernetes.server},
		{"account", "DIR", "with --secret: service account token and ca.crt (default: the pod's)",
		 .text = &w.kubernetes.account},
		{"domain", "DOMAIN", "init: trust domain of this installation", .text = &w.domain},
		{.help = "  ROLE                         issue: master, operator, client or node; "
			 "masters are named by their numbers"},
		{.help = "  FOLDER                       issue: output directory for tls.crt, tls.key and ca.crt; "
			 "an existing key is reused"},
		{"host", "HOST", "issue: DNS name or IP address to add to the certificate (repeatable)",
		 .parse = parse_host, .to = &w},
		{"days", "N", "issue: validity of the certificate (default: 1)", .number = &w.days, .min = 1,
		 .max = DAYS_MAX, .rule = "must be a positive number within the allowed range"},
		{"hours", "N", "token: validity of the token (default: 1)", .number = &w.hours, .min = 1,
		 .max = HOURS_MAX, .rule = "must be a positive number within the allowed range"},
		{"output", "text|json", "output format (default: text)", .letter = 'o', .is_second = &w.json},
	};
	struct daemon_usage usage = {.program = "larder-master",
				     .synopsis = synopsis,
				     .options = options,
				     .count = LENGTH(options)};

	enum daemon_parsed parsed = daemon_options_parse(&usage, argc, argv);
	if (parsed)
		return parsed == DAEMON_ANSWERED ? 0 : 2;
	w.operands = usage.operands;
	w.operand_count = usage.operand_count;
	for (size_t i = 0; w.dir && w.operand_count && i < LENGTH(actions); i++) {
		if (strcmp(w.operands[0], actions[i].name) != 0 || w.operand_count != actions[i].operands + 1)
			continue;
		w.operands++;
		int r = w.secret.name ? run_on_secret(&actions[i], &w, &err) : actions[i].run(&w, &err);
		if (r)
			(void)fprintf(stderr, "larder-master: %s\n", err_words(&err, r));
		return r != 0;
	}
	return daemon_misuse(&usage);
}
