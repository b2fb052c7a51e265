#include "cache-node/worker/node_config.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/cpus.h"
#include "common/base/daemon_options.h"
#include "common/base/disk_size.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"
#include "common/base/quantity.h"
#include "common/master/neighbours.h"

#define MEMORY_DEFAULT (64ULL << 20)
#define MEMORY_LEAST   (16ULL << 20)
#define FALLBACK_BYTES \
	(64ULL << 20) /* it stays a tier, so that the cache frees it and its written data stays readable */
#define LOCAL_DISK_PERCENT 70u
#define SCRUB_DAYS_DEFAULT 7u
#define SCRUB_DAYS_MAX     365u
#define OWN_OPTIONS_MAX    48u
#define PROGRAM            "larder-node"

static const char synopsis[] =
	"usage: larder-node --mounter SOCKET --state DIR --listen ADDRESS --masters LIST --identity DIR [options]\n";

/* "DIR:SIZE" - the last colon counts, since a path may hold one. */
static const char *parse_disk(const struct daemon_option *o, char *text)
{
	struct node_config *c = o->to;
	char *colon = strrchr(text, ':');

	if (!colon || text[0] != '/')
		return "must be an absolute directory and a size, like /var/cache/larder:100Gi";
	struct node_disk *more = mem_resize(c->disks, c->disk_count + 1, sizeof *more);
	if (!more)
		return "out of memory";
	c->disks = more;
	more[c->disk_count] = (struct node_disk){.is_fallback = o->id};
	if (disk_size_parse(colon + 1, &c->disks[c->disk_count].bytes_max, &c->disks[c->disk_count].percent))
		return "does not end in a size; write 500Gi, 2T or 70%";
	*colon = 0;
	c->disks[c->disk_count++].path = text;
	return NULL;
}

static const char *parse_local_disk_size(const struct daemon_option *o, char *text)
{
	struct node_disk *d = o->to;

	return disk_size_parse(text, &d->bytes_max, &d->percent) || !(d->bytes_max || d->percent)
		       ? "must be a size above 0, such as 500Gi or 70%"
		       : NULL;
}

bool node_config_is_retired(const struct node_config *c, const char *path)
{
	for (size_t i = 0; i < c->retired_count; i++)
		if (strcmp(c->retired_disks[i], path) == 0)
			return true;
	return false;
}

bool node_config_wants_disk(const struct node_config *c, const char *path)
{
	return c->local_disks && fnmatch(c->local_disks, path, FNM_PATHNAME) == 0 &&
	       !node_config_is_retired(c, path);
}

uint64_t node_config_disk_bytes(const struct node_config *c, size_t i, int dir_fd)
{
	const struct node_disk *d = &c->disks[i];

	return d->is_fallback && c->shrinks_fallback ? FALLBACK_BYTES
						     : disk_size_resolve(d->bytes_max, d->percent, dir_fd);
}

size_t node_config_find_disk(const struct node_config *c, const char *path)
{
	size_t i = 0;

	while (i < c->disk_count && strcmp(c->disks[i].path, path) != 0)
		i++;
	return i;
}

int node_config_add_local_disk(struct node_config *c, const char *path)
{
	char *own = mem_strdup(path);
	struct node_disk *disks = own ? mem_resize(c->disks, c->disk_count + 1, sizeof *disks) : NULL;
	size_t at = 0;

	if (!disks) {
		(void)mem_free(own);
		return -ENOMEM;
	}
	c->disks = disks;
	while (at < c->disk_count && !disks[at].is_fallback)
		at++;
	memmove(disks + at + 1, disks + at, (c->disk_count++ - at) * sizeof *disks);
	disks[at] = c->local_disk;
	disks[at].path = disks[at].own_path = own;
	c->shrinks_fallback = true;
	return (int)at;
}

static const char *parse_run_as(const struct daemon_option *o, char *text)
{
	struct node_config *c = o->to;
	char *end;
	unsigned long uid = strtoul(text, &end, 10), gid = uid;

	if (end != text && *end == ':')
		gid = strtoul(end + 1, &end, 10);
	if (end == text || *end || uid >= UINT32_MAX || gid >= UINT32_MAX || !uid)
		return "must be a number other than 0, or UID:GID";
	c->uid = (uid_t)uid;
	c->gid = (gid_t)gid;
	return NULL;
}

const char *const node_switches[SWITCH_COUNT] = {SWITCHES(SWITCH_NAME)};

static const char *parse_without(const struct daemon_option *o, char *text)
{
	struct node_config *c = o->to;

	for (const char *p = text; *p;) {
		size_t len = strcspn(p, ","), i = 0;
		while (i < SWITCH_COUNT &&
		       (strlen(node_switches[i]) != len || strncmp(node_switches[i], p, len) != 0))
			i++;
		if (i == SWITCH_COUNT)
			return "valid values are:" SWITCH_WORDS;
		c->without |= 1u << i;
		p += len + (p[len] == ',');
	}
	return NULL;
}

static const char *parse_listen(const struct daemon_option *o, char *text)
{
	struct node_config *c = o->to;

	if (c->address_count == NODE_ADDRESSES_MAX)
		return "at most 8 addresses are allowed";
	c->addresses[c->address_count++] = text;
	return NULL;
}

static const char *parse_retired_disk(const struct daemon_option *o, char *text)
{
	struct node_config *c = o->to;

	if (c->retired_count == NODE_RETIRED_MAX)
		return "at most 64 are allowed";
	c->retired_disks[c->retired_count++] = text;
	return NULL;
}

static const char *parse_masters(const struct daemon_option *o, char *text)
{
	return masters_split(text, o->to) ? "must be 1 to 32 addresses" : NULL;
}

static const char *parse_kube_node(const struct daemon_option *o, char *text)
{
	((struct node_config *)o->to)->kube_node = text;
	return text[strspn(text, LABEL_CHARACTERS)] ? "must be the name of a Node" : NULL;
}

static const char *parse_chunks(const struct daemon_option *o, char *text)
{
	static struct err err;

	((struct node_config *)o->to)->chunks = text;
	return neighbour_address_check(text, &err) ? err.text : NULL;
}

static const struct option_spec cache_specs[] = {CACHE_OPTION_SPECS};

static const char *parse_cache_option(const struct daemon_option *o, char *text)
{
	struct err err = {0};

	if (cache_options_set(o->to, o->id, text, &err) == 0)
		return NULL;
	(void)fprintf(stderr, PROGRAM ": %s\n", err.text);
	return "";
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

static int check_mounter(struct node_config *c)
{
	if (strcmp(c->mounter, "none") != 0)
		return 0;
	c->mounter = NULL;
	return c->keeper || c->dram_bytes || c->former
		       ? daemon_refuse(&(struct daemon_usage){.program = PROGRAM}, "mounter", "none",
				       "rules out --keeper, --dram and --succeed")
		       : 0;
}

/* Parses the @count options in @own, and those that larder up has too. */
static int parse(const struct daemon_option *own, size_t count, int argc, char **argv,
		 struct node_config *ret)
{
	struct daemon_option options[OWN_OPTIONS_MAX + LENGTH(cache_specs)];
	struct daemon_usage usage = {.program = PROGRAM,
				     .synopsis = synopsis,
				     .options = options,
				     .count = count + LENGTH(cache_specs)};

	CHECK(count <= OWN_OPTIONS_MAX);
	memcpy(options, own, count * sizeof *own);
	for (size_t i = 0; i < LENGTH(cache_specs); i++) {
		const struct option_spec *s = &cache_specs[i];
		options[count + i] = (struct daemon_option){s->name,           s->value,
							    s->help,           .parse = parse_cache_option,
							    .to = &ret->cache, .id = s->id};
	}
	*ret = (struct node_config){.memory_limit = UINT64_MAX,
				    .cache = cache_options_default(),
				    .local_disk = {.percent = LOCAL_DISK_PERCENT},
				    .uid = RUN_AS_DEFAULT,
				    .gid = RUN_AS_DEFAULT,
				    .level = LOG_INFO};
	enum daemon_parsed parsed = daemon_options_parse(&usage, argc, argv);
	if (parsed)
		return (int)parsed;
	cpus_override(ret->cache.cpus);
	uint64_t group = meminfo_limit(); /* the in-memory tier counts against it */
	ret->memory_limit = MIN(group - MIN(group, ret->dram_bytes), ret->memory_limit);
	ret->has_set_memory = ret->memory_bytes != 0;
	if (!ret->memory_bytes)
		ret->memory_bytes = default_memory(ret);
	if (!usage.operand_count && ret->mounter && ret->state && ret->address_count && ret->masters[0] &&
	    ret->identity && !ret->token == !ret->desks[0])
		return 0;
	return daemon_misuse(&usage);
}

int node_config_parse(int argc, char **argv, struct node_config *ret)
{
	uint64_t days = SCRUB_DAYS_DEFAULT, former = 0;
	const struct daemon_option own[] = {
		{"mounter", "SOCKET|none", "socket of larder-mounter; none: serve only peers and S3",
		 .text = &ret->mounter},
		{"keeper", "SOCKET", "socket of larder-keeper, which also holds the mounts open",
		 .text = &ret->keeper},
		{"state", "DIR", "directory for dataset versions, manifests and jobs", .text = &ret->state},
		{"listen", "ADDRESS", "gRPC: unix:/path, 127.0.0.1:port or [::1]:port (repeatable)",
		 .parse = parse_listen, .to = ret},
		{"listen-limited", "ADDR", "gRPC for status, listings and loads, without authentication",
		 .text = &ret->limited_addresses[0]},
		{"listen-user", "ADDR", "gRPC for commands on existing Datasets, without authentication",
		 .text = &ret->user_addresses[0]},
		{"masters", "LIST", "comma-separated master addresses: HOST:PORT or unix:/path",
		 .parse = parse_masters, .to = ret->masters},
		{"identity", "DIR", "directory with tls.crt, tls.key and ca.crt; reloaded on change",
		 .text = &ret->identity},
		{"certify", "LIST", "get and renew the certificate at these masters; DIR needs only ca.crt",
		 .parse = parse_masters, .to = ret->desks},
		{"token", "FILE", "with --certify: the pod's token, or one from larder-master ca token",
		 .text = &ret->token},
		{"trust", "FILE", "with --certify: initial CA certificates, instead of DIR/ca.crt",
		 .text = &ret->authorities},
		{"chunks", "ADDR:PORT", "serve manifest chunks to other nodes at this address (port 7069)",
		 .parse = parse_chunks, .to = ret},
		{"kube-node", "NAME", "in a pod: take labels from this Node, and drain while it is cordoned",
		 .parse = parse_kube_node, .to = ret},
		{"kube-pod", "NS/NAME", "with --kube-node: drain when the pool on claims shrinks instead",
		 .text = &ret->kube_pod},
		{"capabilities", NULL, "require authorization by the masters for every mount",
		 .flag = &ret->capabilities},
		{"disk", "DIR:SIZE", "cache directory and size (repeatable)", .parse = parse_disk, .to = ret},
		{"local-disks", "PATTERN", "also cache on disks mounted there", .text = &ret->local_disks},
		{"local-disk-size", "SIZE", "size of the cache on each of those (default: 70%)",
		 .parse = parse_local_disk_size, .to = &ret->local_disk},
		{"fallback-disk", "DIR:SIZE", "a --disk that shrinks to 64Mi while such a local disk works",
		 .parse = parse_disk, .to = ret, .id = true},
		{"retired-disk", "DIR", "former --disk, whose written data moves to the first (repeatable)",
		 .parse = parse_retired_disk, .to = ret},
		{"dram", "SIZE", "size of an in-memory cache tier", .size = &ret->dram_bytes, .min = 0,
		 .max = UINT64_MAX, .rule = "must be a size such as 512Mi or 8G"},
		{"memory", "SIZE", "fetch buffers (default: 32Mi per CPU, from 128Mi)",
		 .size = &ret->memory_bytes, .min = MEMORY_LEAST, .max = UINT64_MAX,
		 .rule = "must be a size such as 512Mi or 8G, and at least 16Mi"},
		{"memory-limit", "SIZE", "the default of --memory stays within a quarter of this",
		 .size = &ret->memory_limit, .min = MEMORY_LEAST, .max = UINT64_MAX,
		 .rule = "must be a size such as 512Mi or 8G, and at least 16Mi"},
		{"scrub-days", "N", "verify cached data every N days; 0 disables (default: 7)",
		 .number = &days, .min = 0, .max = SCRUB_DAYS_MAX,
		 .rule = "must be a number of days up to 365; 0: never"},
		{"metrics", "ADDR:PORT", "serve /metrics, /healthz and /readyz at this address",
		 .text = &ret->metrics},
		{"without", "LIST", "optimizations to disable, comma-separated:" SWITCH_WORDS,
		 .parse = parse_without, .to = ret},
		{"run-as", "UID[:GID]", "user to run as when started as root (default: 65532)",
		 .parse = parse_run_as, .to = ret},
		{"succeed", "PID", "take over the mounts of this larder-node process, and stop it",
		 .number = &former, .min = 2, .max = INT32_MAX, .rule = "must be the pid of a larder-node"},
		{"drained", NULL, "with --succeed: the mounts are idle and may be recreated",
		 .flag = &ret->drained},
		DAEMON_LOG_OPTIONS(&ret->json, &ret->level),
	};

	int r = parse(own, LENGTH(own), argc, argv, ret);
	ret->scrub_days = (uint32_t)days;
	ret->former = (pid_t)former;
	return r ? r : check_mounter(ret);
}

void node_config_done(struct node_config *c)
{
	for (size_t i = 0; i < c->disk_count; i++)
		(void)mem_free(c->disks[i].own_path);
	c->disks = mem_free(c->disks);
	c->disk_count = 0;
}
