/* larder-load - a load for masters, or for etcd. */
#include <errno.h>
#include <getopt.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "bench/load/load.h"

static const char usage[] =
	"usage: larder-load --identity DIR [options] ADDRESS:PORT...      (who leads first; SIGTERM ends it in order)\n"
	"  --clients N (8)  --connections N (1)  --etcd     who asks, over how many connections to each, and whom\n"
	"  --hot N (0)  --cold N (1000)  --in-order         keys; hot ones get half of all\n"
	"  --space NAME (load)  --bytes N (200)             their namespace; the length of values\n"
	"  --reads PERCENT (0)  --anywhere                  how many read, and that they ask any server\n"
	"  --rate N  --ms N  --count N                      at most so many a second, so long, so many\n"
	"  --history FILE  --seed N (1)  --try-ms N (2000)\n"
	"  --nodes N --authority DIR --domain NAME          nodes in the place of clients; DIR/ca.key signs for them\n"
	"  --heads N                                        a builder in their place: so many versions of the key 0\n";

static volatile sig_atomic_t ends;

static void on_signal(int number)
{
	(void)number;
	ends = 1;
}

#define NUMBER(name, field, least, most) \
	{name, offsetof(struct load, field), required_argument, true, least, most}
#define TEXT(name, field) {name, offsetof(struct load, field), required_argument, false, 0, 0}
#define FLAG(name, field) {name, offsetof(struct load, field), no_argument, false, 0, 0}

static const struct word {
	const char *name;
	size_t offset;
	int has_value;
	bool is_number;
	uint64_t least, most;
} words[] = {
	NUMBER("clients", clients, 1, 1000000),
	NUMBER("connections", connections, 1, 1000),
	NUMBER("hot", hot, 0, UINT32_MAX),
	NUMBER("cold", cold, 1, UINT32_MAX),
	NUMBER("bytes", bytes, VALUE_BYTES_MIN, VALUE_BYTES_MAX),
	NUMBER("reads", reads, 0, 100),
	NUMBER("rate", rate, 0, UINT32_MAX),
	NUMBER("ms", ms, 0, UINT32_MAX),
	NUMBER("count", count, 0, UINT64_MAX),
	NUMBER("seed", seed, 0, UINT64_MAX),
	NUMBER("try-ms", try_ms, 1, UINT32_MAX),
	NUMBER("nodes", nodes, 0, 1000000),
	NUMBER("heads", heads, 0, UINT32_MAX),
	TEXT("identity", identity),
	TEXT("space", space),
	TEXT("history", history),
	TEXT("authority", authority),
	TEXT("domain", domain),
	FLAG("in-order", in_order),
	FLAG("anywhere", anywhere),
};

static bool take(struct load *l, const struct word *w, const char *value)
{
	void *field = (char *)l + w->offset;
	char *end;

	if (!w->has_value) {
		*(bool *)field = true;
	} else if (!w->is_number) {
		*(const char **)field = value;
	} else {
		uint64_t n = *(uint64_t *)field = strtoull(value, &end, 10);
		return end != value && !*end && n >= w->least && n <= w->most;
	}
	return true;
}

static bool parse(int argc, char **argv, struct load *l)
{
	struct option options[LENGTH(words) + 2] = {[LENGTH(words)] = {"etcd", no_argument, NULL, 'e'}};

	for (size_t i = 0; i < LENGTH(words); i++)
		options[i] = (struct option){words[i].name, words[i].has_value, NULL, 'w'};
	for (int c, i = 0; (c = getopt_long(argc, argv, "", options, &i)) != -1;) {
		if (c == 'e')
			l->dialect = &dialect_etcd;
		else if (c != 'w' || !take(l, &words[i], optarg))
			return false;
	}
	while (optind < argc && l->server_count < SERVERS_MAX)
		l->servers[l->server_count++] = argv[optind++];
	return l->identity && l->server_count && optind == argc && strlen(l->space) <= SPACE_BYTES_MAX &&
	       (!l->nodes || (l->authority && l->domain));
}

int main(int argc, char **argv)
{
	struct load l = {.ends = &ends,
			 .seed = 1,
			 .try_ms = TRY_MS,
			 .dialect = &dialect_larder,
			 .space = "load",
			 .clients = 8,
			 .connections = 1,
			 .cold = 1000,
			 .bytes = 200};
	struct err err = {0};
	struct rlimit files;

	if (!parse(argc, argv, &l)) {
		(void)fputs(usage, stderr);
		return 2;
	}
	(void)signal(SIGPIPE, SIG_IGN);
	(void)signal(SIGTERM, on_signal);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files); /* fewer nodes fit without it */
	}
	list_init(&l.wires.due);
	int r = loop_new(NULL, &l.wires.loop);
	if (!r)
		r = identity_read(l.identity, &l.wires.tls, &err);
	if (!r)
		r = l.heads ? heads_run(&l, &err) : l.nodes ? fleet_run(&l, &err) : clients_run(&l, &err);
	SSL_CTX_free(l.wires.tls);
	(void)loop_free(l.wires.loop);
	if (r)
		(void)fprintf(stderr, "larder-load: %s\n", err_words(&err, r));
	return r != 0;
}
