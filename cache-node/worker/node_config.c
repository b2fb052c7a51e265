#include "cache-node/worker/node_config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/cpus.h"
#include "common/base/disk_size.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"
#include "common/base/options.h"
#include "common/base/quantity.h"
#include "common/base/version.h"
#include "common/master/neighbours.h"

#define MEMORY_DEFAULT     (64ULL << 20)
#define MEMORY_LEAST       (16ULL << 20)
#define SCRUB_DAYS_DEFAULT 7u
#define SCRUB_DAYS_MAX     365u

static const char usage[] =
	"usage: larder-node --mounter SOCKET --state DIR --listen ADDRESS --masters LIST --identity DIR [options]\n"
	"  --mounter SOCKET|none   socket of larder-mounter; none: serve only peers and the S3 gateway\n"
	"  --keeper SOCKET         socket of larder-keeper, which also holds the mounts open\n"
	"  --state DIR             directory for dataset versions, manifests and jobs\n"
	"  --listen ADDRESS        gRPC: unix:/path, 127.0.0.1:port or [::1]:port (repeatable)\n"
	"  --listen-limited ADDR   gRPC for status, listings and loads only, open to all who reach it\n"
	"  --masters LIST          comma-separated master addresses: HOST:PORT or unix:/path\n"
	"  --identity DIR          directory with tls.crt, tls.key and ca.crt; reloaded on change\n"
	"  --certify LIST          get and renew the certificate at these masters; DIR needs only ca.crt\n"
	"  --token FILE            with --certify: the pod's token, or one from larder-master ca token\n"
	"  --trust FILE            with --certify: initial CA certificates, instead of DIR/ca.crt\n"
	"  --chunks ADDR:PORT      serve manifest chunks to other nodes at this address (port 7069)\n"
	"  --kube-node NAME        in a pod: take labels from this Node, and drain while it is cordoned\n"
	"  --kube-pod NS/NAME      with --kube-node: this pod is of the pool on claims, and drains when that shrinks instead\n"
	"  --capabilities          require authorization by the masters for every mount\n"
	"  --disk DIR:SIZE         cache directory and size (repeatable)\n"
	"  --retired-disk DIR      former cache directory; its written data moves to the first --disk (repeatable)\n"
	"  --dram SIZE             size of an in-memory cache tier\n"
	"  --memory SIZE           fetch buffers (default: 32Mi per CPU, from 128Mi)\n"
	"  --memory-limit SIZE     the default of --memory stays within a quarter of this\n"
	"  --scrub-days N          verify cached data every N days; 0 disables (default: 7)\n"
	"  --metrics ADDR:PORT     serve /metrics, /healthz and /readyz at this address\n"
	"  --without=LIST          optimizations to disable, comma-separated:" SWITCH_WORDS "\n"
	"  --run-as UID[:GID]      user to run as when started as root (default: 65532)\n"
	"  --succeed PID           take over the mounts of this larder-node process, and stop it\n"
	"  --drained               with --succeed: the mounts are idle and may be recreated\n"
	"  --log-format text|json  log format (default: text)\n"
	"  --log-level LEVEL       debug, info, warn or error (default: info)\n"
	"  --version, --help\n";

static int complain(const char *option, const char *value, const char *right)
{
	(void)fprintf(stderr, "larder-node: --%s \"%s\": %s\n", option, value, right);
	return 2;
}

/* "DIR:SIZE" - the last colon counts, since a path may hold one. */
static int parse_disk(struct node_config *c, char *text)
{
	char *colon = strrchr(text, ':');

	if (!colon || text[0] != '/')
		return complain("disk", text,
				"must be an absolute directory and a size, like /var/cache/larder:100Gi");
	struct node_disk *more = mem_resize(c->disks, c->disk_count + 1, sizeof *more);
	if (!more)
		return complain("disk", text, "out of memory");
	c->disks = more;
	if (disk_size_parse(colon + 1, &c->disks[c->disk_count].bytes_max, &c->disks[c->disk_count].percent))
		return complain("disk", colon + 1, "is not a size; write 500Gi, 2T or 70%");
	*colon = 0;
	c->disks[c->disk_count++].path = text;
	return 0;
}

static int parse_run_as(struct node_config *c, const char *text)
{
	char *end;
	unsigned long uid = strtoul(text, &end, 10), gid = uid;

	if (end != text && *end == ':')
		gid = strtoul(end + 1, &end, 10);
	if (end == text || *end || uid >= UINT32_MAX || gid >= UINT32_MAX || !uid)
		return complain("run-as", text, "must be a number other than 0, or UID:GID");
	c->uid = (uid_t)uid;
	c->gid = (gid_t)gid;
	return 0;
}

const char *const node_switches[SWITCH_COUNT] = {SWITCHES(SWITCH_NAME)};

static int parse_without(struct node_config *c, const char *text)
{
	for (const char *p = text; *p;) {
		size_t len = strcspn(p, ","), i = 0;
		while (i < SWITCH_COUNT &&
		       (strlen(node_switches[i]) != len || strncmp(node_switches[i], p, len) != 0))
			i++;
		if (i == SWITCH_COUNT)
			return complain("without", text, "valid values are:" SWITCH_WORDS);
		c->without |= 1u << i;
		p += len + (p[len] == ',');
	}
	return 0;
}

static int parse_size(const char *option, const char *text, uint64_t least, uint64_t *ret)
{
	if (bytes_parse(text, ret))
		return complain(option, text, "is not a size; write 512Mi or 8G");
	return *ret < least ? complain(option, text, "is too small") : 0;
}

static int parse_days(struct node_config *c, const char *text)
{
	char *end;
	unsigned long days = strtoul(text, &end, 10);

	if (end == text || *end || text[0] == '-' || days > SCRUB_DAYS_MAX)
		return complain("scrub-days", text, "must be a number of days up to 365; 0: never");
	c->scrub_days = (uint32_t)days;
	return 0;
}

static int parse_former(struct node_config *c, const char *text)
{
	char *end;
	unsigned long pid = strtoul(text, &end, 10);

	if (end == text || *end || pid <= 1 || pid > INT32_MAX)
		return complain("succeed", text, "must be the pid of a larder-node");
	c->former = (pid_t)pid;
	return 0;
}

static int parse_chunks(struct node_config *c, const char *text)
{
	struct err err = {0};

	c->chunks = text;
	return neighbour_address_check(text, &err) ? complain("chunks", text, err.text) : 0;
}

uint64_t node_config_usable_memory(const struct node_config *c)
{
	uint64_t machine = meminfo_total();

	return MIN(c->memory_limit, machine - MIN(machine, c->dram_bytes));
}

/* More CPUs receive more at once, so they get more buffers, within an eighth of the available memory and a quarter of the
 * process's limit. Blocked reads may take more than the buffers. */
static uint64_t default_memory(const struct node_config *c)
{
	uint64_t by_cpus = MIN(MAX(cpus_available(), 4u), 256u) * (UINT64_C(32) << 20),
		 group = meminfo_limit();
	uint64_t available = meminfo_left(true), by_machine = available < group ? available / 8 : UINT64_MAX;

	return MAX(MIN(MIN(by_cpus, by_machine), c->memory_limit / 4), MEMORY_DEFAULT);
}

static int parse_cache_option(struct node_config *c, int option, const char *value)
{
	struct err err = {0};

	if (!cache_option_name(option))
		return 2;
	if (cache_options_set(&c->cache, option, value, &err) == 0)
		return 0;
	(void)fprintf(stderr, "larder-node: %s\n", err.text);
	return 2;
}

static int print_help(void)
{
	static const struct option_spec specs[] = {CACHE_OPTION_SPECS};

	(void)fputs(usage, stdout);
	options_help(specs, LENGTH(specs), stdout);
	return ferror(stdout) ? 2 : 1;
}

static int parse_option(struct node_config *c, int option, char *value)
{
	switch (option) {
	case 'm':
		c->mounter = value;
		return 0;
	case 'k':
		c->keeper = value;
		return 0;
	case 's':
		c->state = value;
		return 0;
	case 'l':
		if (c->address_count == NODE_ADDRESSES_MAX)
			return complain("listen", value, "at most 8 addresses are allowed");
		c->addresses[c->address_count++] = value;
		return 0;
	case 'g':
		c->limited_addresses[0] = value;
		return 0;
	case 'a':
		return masters_split(value, c->masters)
			       ? complain("masters", value, "must be 1 to 32 addresses")
			       : 0;
	case 'c':
		return masters_split(value, c->desks)
			       ? complain("certify", value, "must be 1 to 32 addresses")
			       : 0;
	case 't':
		c->token = value;
		return 0;
	case 'K':
		c->kube_node = value;
		return value[strspn(value, LABEL_CHARACTERS)]
			       ? complain("kube-node", value, "must be the name of a Node")
			       : 0;
	case 'P':
		c->kube_pod = value;
		return 0;
	case 'T':
		c->authorities = value;
		return 0;
	case 'i':
		c->identity = value;
		return 0;
	case 'd':
		return parse_disk(c, value);
	case 'r':
		if (c->retired_count == NODE_RETIRED_MAX)
			return complain("retired-disk", value, "at most 64 are allowed");
		c->retired_disks[c->retired_count++] = value;
		return 0;
	case 'D':
		return parse_size("dram", value, 0, &c->dram_bytes);
	case 'M':
		return parse_size("memory", value, MEMORY_LEAST, &c->memory_bytes);
	case 'W':
		return parse_size("memory-limit", value, MEMORY_LEAST, &c->memory_limit);
	case 'S':
		return parse_days(c, value);
	case 'x':
		c->metrics = value;
		return 0;
	case 'n':
		return parse_chunks(c, value);
	case 'w':
		return parse_without(c, value);
	case 'u':
		return parse_run_as(c, value);
	case 'F':
		return parse_former(c, value);
	case 'C':
		c->capabilities = true;
		return 0;
	case 'R':
		c->drained = true;
		return 0;
	case 'f':
		c->json = strcmp(value, "json") == 0;
		return c->json || strcmp(value, "text") == 0
			       ? 0
			       : complain("log-format", value, "must be text or json");
	case 'L':
		return log_level_parse(value, &c->level)
			       ? complain("log-level", value, "must be debug, info, warn or error")
			       : 0;
	default:
		return parse_cache_option(c, option, value);
	}
}

static int check_mounter(struct node_config *c)
{
	if (strcmp(c->mounter, "none") != 0)
		return 0;
	c->mounter = NULL;
	return c->keeper || c->dram_bytes || c->former
		       ? complain("mounter", "none", "rules out --keeper, --dram and --succeed")
		       : 0;
}

int node_config_parse(int argc, char **argv, struct node_config *ret)
{
	static const struct option_spec options[] = {
		{'m', 0, "mounter", "SOCKET", NULL},
		{'k', 0, "keeper", "SOCKET", NULL},
		{'s', 0, "state", "DIR", NULL},
		{'l', 0, "listen", "ADDRESS", NULL},
		{'d', 0, "disk", "DIR:SIZE", NULL},
		{'D', 0, "dram", "SIZE", NULL},
		{'M', 0, "memory", "SIZE", NULL},
		{'W', 0, "memory-limit", "SIZE", NULL},
		{'S', 0, "scrub-days", "N", NULL},
		{'x', 0, "metrics", "ADDR:PORT", NULL},
		{'w', 0, "without", "LIST", NULL},
		{'u', 0, "run-as", "UID", NULL},
		{'F', 0, "succeed", "PID", NULL},
		{'f', 0, "log-format", "text|json", NULL},
		{'R', 0, "drained", NULL, NULL},
		{'L', 0, "log-level", "LEVEL", NULL},
		{'h', 0, "help", NULL, NULL},
		{'a', 0, "masters", "LIST", NULL},
		{'i', 0, "identity", "DIR", NULL},
		{'c', 0, "certify", "LIST", NULL},
		{'t', 0, "token", "FILE", NULL},
		{'v', 0, "version", NULL, NULL},
		{'C', 0, "capabilities", NULL, NULL},
		{'n', 0, "chunks", "ADDR:PORT", NULL},
		{'K', 0, "kube-node", "NAME", NULL},
		{'P', 0, "kube-pod", "NS/NAME", NULL},
		{'T', 0, "trust", "FILE", NULL},
		{'r', 0, "retired-disk", "DIR", NULL},
		{'g', 0, "listen-limited", "ADDR", NULL},
		CACHE_OPTION_SPECS,
	};
	struct options args = options_over(options, LENGTH(options), argc, argv);

	*ret = (struct node_config){.memory_limit = UINT64_MAX,
				    .cache = cache_options_default(),
				    .scrub_days = SCRUB_DAYS_DEFAULT,
				    .uid = RUN_AS_DEFAULT,
				    .gid = RUN_AS_DEFAULT,
				    .level = LOG_INFO};
	for (int c; (c = options_scan(&args, "larder-node")) != OPTIONS_END;) {
		if (c == 'h')
			return print_help();
		if (c == 'v')
			return version_print("larder-node", false) ? 2 : 1;
		if (parse_option(ret, c, args.value))
			return 2;
	}
	cpus_override(ret->cache.cpus);
	uint64_t group = meminfo_limit(); /* the in-memory tier counts against it */
	ret->memory_limit = MIN(group - MIN(group, ret->dram_bytes), ret->memory_limit);
	if (!ret->memory_bytes)
		ret->memory_bytes = default_memory(ret);
	if (!args.operand_count && ret->mounter && ret->state && ret->address_count && ret->masters[0] &&
	    ret->identity && !ret->token == !ret->desks[0])
		return check_mounter(ret);
	(void)fputs(usage, stderr);
	return 2;
}

void node_config_done(struct node_config *c)
{
	c->disks = mem_free(c->disks);
	c->disk_count = 0;
}
