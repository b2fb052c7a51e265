#include "api/switches.h"
#include "cli/up/up_options.h"

#include <errno.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/doctor/checks.h"
#include "cli/host/instance.h"
#include "cli/when.h"
#include "common/base/clock.h"
#include "common/base/disk_size.h"
#include "common/base/mem.h"
#include "common/base/nearest.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/dataset/glob.h"
#include "common/dataset/writable.h"
#include "common/master/neighbours.h"

#define MEMORY_LEAST   (16ULL << 20)
#define SCRUB_DAYS_MAX 365

enum {
	UP_FILE = 1,
	UP_MOUNT,
	UP_NAME,
	UP_STATE,
	UP_MEMORY,
	UP_DRAM,
	UP_DISK,
	UP_PORT_BASE,
	UP_SCRUB_DAYS,
	UP_NO_TIER,
	UP_METRICS,
	UP_UI,
	UP_UI_KEYS, /* these three in the order of up_options.ui_files */
	UP_UI_TLS_CERT,
	UP_UI_TLS_KEY,
	UP_SECRET,
	UP_WITHOUT,
	UP_RUN_AS_ID,
	UP_GROUP,
	UP_ALLOW_OTHER,
	UP_LOG_FORMAT,
	UP_MASTER_COUNT,
	UP_NODE_COUNT,
	UP_JOIN,
	UP_IDENTITY,
	UP_CERTIFY,
	UP_TOKEN,
	UP_CHUNKS,
	UP_PROFILE,
	UP_AT,
	UP_FORCE,
	UP_REGION,
	UP_ENDPOINT,
	UP_ANONYMOUS,
	UP_WRITE,
	UP_SET,
	UP_OVERLAY,
	UP_OVERLAY_SIZE,
	UP_OVERLAY_DISK,
	UP_DISCARD,
	UP_HOLD_FORMAT,
	UP_DAEMON,
	UP_HELP,
};

const struct option_spec up_option_specs[] = {
	{UP_FILE, 'f', "file", "FILE",
	 "Datasets, Secrets and CacheQuotas as YAML or JSON; also a directory or - (repeatable)"},
	{UP_MOUNT, 0, "mount", "DIR",
	 "an empty directory; several Datasets go to DIR/NAME. Optional with --s3"},
	{UP_ALLOW_OTHER, 0, "allow-other", "[=write]",
	 "let all users use the mounts; with =write, also write to those of --write (default: only you and root)"},
	{UP_PROFILE, 0, "profile", "NAME", "with an s3:// URL: profile in ~/.aws (default: $AWS_PROFILE)"},
	{UP_AT, 0, "at", "TIME",
	 "with a URL: show a versioned bucket as it was then, like \"1h ago\"; or URL@TIME"},
	{UP_FORCE, 0, "force", NULL, "with --at: also if the bucket may have lost files of that time"},
	{UP_REGION, 0, "region", "REGION",
	 "with an s3:// URL: region (default: $AWS_REGION, or the profile's)"},
	{UP_ENDPOINT, 0, "endpoint-url", "URL",
	 "with a URL: server (default for s3://: $AWS_ENDPOINT_URL, or the profile's)"},
	{UP_ANONYMOUS, 0, "no-sign-request", NULL, "with a URL: read a public bucket without credentials"},
	{UP_WRITE, 0, "write", "MODE",
	 "mount writable: WriteThrough or WriteBack with a URL, Scratch or Cache without"},
	{UP_SET, 0, "set", "FIELD=VALUE", "set a field of each Dataset, like sync.interval=5m (repeatable)"},
	{UP_OVERLAY, 0, "overlay", NULL,
	 "pin the version, and accept writes into a layer in memory that is discarded at the end"},
	{UP_OVERLAY_SIZE, 0, "overlay-size", "SIZE",
	 "the same, with this limit for each mount (default: a quarter of the memory)"},
	{UP_OVERLAY_DISK, 0, "overlay-disk", "SIZE", "the same, with a layer of this size on a cache disk"},
	{UP_DISCARD, 0, "discard-pending", NULL,
	 "drop the Datasets of earlier runs even if they have tags, Scratch files or pending writes"},
	{UP_HOLD_FORMAT, 0, "hold-format", NULL,
	 "keep the format of writable Datasets' metadata, so that a rollback stays possible"},
	{UP_NAME, 0, "name", "INSTANCE", "instance name (default: \"default\")"},
	{UP_STATE, 0, "state", "DIR",
	 "state directory (default: /var/lib/larder/INSTANCE, or in ~/.local/state)"},
	{UP_MEMORY, 0, "memory", "SIZE", "fetch buffers (default: 32Mi per CPU, from 128Mi)"},
	{UP_DRAM, 0, "dram", "SIZE", "size of an in-memory cache tier"},
	{UP_DISK, 0, "disk", "PATH:SIZE",
	 "cache directory and size, like 1Ti or 70% (repeatable; default: under --state)"},
	{UP_PORT_BASE, 0, "port-base", "N", "also serve gRPC on 127.0.0.1, port N+1, without authentication"},
	{UP_NO_TIER, 0, "no-tier", NULL, "with --join: cache nothing on this node, and read from its peers"},
	CACHE_OPTION_SPECS,
	{UP_SCRUB_DAYS, 0, "scrub-days", "N", "verify cached data every N days; 0 disables (default: 7)"},
	{UP_METRICS, 0, "metrics", "ADDR:PORT", "serve /metrics and /healthz at this address"},
	{UP_UI, 0, "ui", "ADDR:PORT", "serve the web console at this address"},
	{UP_UI_KEYS, 0, "ui-keys", "FILE", "access keys to log in to the console; required beyond loopback"},
	{UP_UI_TLS_CERT, 0, "ui-tls-cert", "FILE", "serve the console by HTTPS with this certificate"},
	{UP_UI_TLS_KEY, 0, "ui-tls-key", "FILE", "private key of that certificate"},
	{UP_SECRET, 0, "secret", "NAME=FILE",
	 "a Secret from a file of KEY=VALUE or KEY=@FILE lines (repeatable)"},
	{UP_WITHOUT, 0, "without", "LIST", "optimizations to disable, comma-separated:" SWITCH_WORDS},
	{UP_RUN_AS_ID, 0, "run-as", "UID[:GID]", "user that the daemons run as (default: 65532)"},
	{UP_GROUP, 0, "group", "GROUP", "let its members see status and file names, and run larder load"},
	{UP_LOG_FORMAT, 0, "log-format", "text|json", "log format (default: text)"},
	{UP_MASTER_COUNT, 0, "masters", "N",
	 "run a local test cluster with 1, 3 or 5 masters, in network namespaces"},
	{UP_NODE_COUNT, 0, "nodes", "N",
	 "nodes in the test cluster (1 to 32); node I is instance INSTANCE-I and mounts at DIR/I"},
	{UP_JOIN, 0, "join", "HOST:PORT,...",
	 "join the cluster of these masters, which must already have the Datasets"},
	{UP_IDENTITY, 0, "identity", "DIR", "with --join: tls.crt, tls.key and ca.crt of this node"},
	{UP_CERTIFY, 0, "certify", "HOST:PORT,...",
	 "with --join: get and renew the certificate there; --identity needs only ca.crt"},
	{UP_TOKEN, 0, "token", "FILE", "with --certify: file with a token from larder-master ca token"},
	{UP_CHUNKS, 0, "chunks", "ADDR:PORT",
	 "with --join: serve manifest chunks to other nodes at this address"},
	{UP_DAEMON, 0, "daemon", NULL, "run in the background once everything is mounted"},
	{UP_HELP, 'h', "help", NULL, "show this help"},
};
const size_t up_option_count = LENGTH(up_option_specs);

static int add_file(const char *path, char files[UP_FILES_MAX][PATH_MAX], size_t *count, struct err *err)
{
	if (*count == UP_FILES_MAX)
		return err_set(err, -EINVAL, "--file accepts at most %d files", UP_FILES_MAX);
	int r = path_absolute(path, files[*count], err);
	*count += r == 0;
	return r;
}

int up_files_add(const char *value, char files[UP_FILES_MAX][PATH_MAX], size_t *count, struct err *err)
{
	struct stat st;
	glob_t found = {0};
	int r = 0;

	if (strcmp(value, "-") == 0)
		value = "/dev/stdin";
	if (stat(value, &st) < 0 || !S_ISDIR(st.st_mode))
		return add_file(value, files, count, err);
	CLEANUP(free_str) char *directory = glob_escape(value);
	CLEANUP(free_str) char *pattern = directory ? mem_printf("%s/*.{yaml,yml,json}", directory) : NULL;
	if (!pattern)
		return err_set(err, -ENOMEM, "out of memory");
	if (glob(pattern, GLOB_BRACE, NULL, &found) != 0)
		r = err_set(err, -EINVAL, "directory %.300s has no .yaml, .yml or .json file", value);
	for (size_t i = 0; !r && i < found.gl_pathc; i++)
		r = add_file(found.gl_pathv[i], files, count, err);
	globfree(&found);
	return r;
}

static int add_file_option(struct up_options *o, const char *value, struct err *err)
{
	int r = up_files_add(value, o->files, &o->file_count, err);

	return r ? r
		 : add_file(strcmp(value, "-") == 0 ? "/dev/stdin" : value, o->file_options,
			    &o->file_option_count, err);
}

/* The last colon counts, since a path may hold one. */
static int set_disk(struct up_options *o, const char *value, struct err *err)
{
	const char *colon = strrchr(value, ':');
	char path[PATH_MAX];

	struct up_disk *d = &o->disks[o->disk_count];
	if (!colon || colon == value || disk_size_parse(colon + 1, &d->bytes_max, &d->percent) ||
	    (!d->bytes_max && !d->percent) || (size_t)(colon - value) >= sizeof path)
		return err_set(
			err, -EINVAL,
			"--disk \"%.150s\" must be a directory and a size, like /var/cache/larder:100Gi",
			value);
	(void)snprintf(path, sizeof path, "%.*s", (int)(colon - value), value);
	int r = path_resolve_parent(path, d->path, err);
	o->disk_count += r == 0;
	return r;
}

int up_secret_parse(const char *value, struct up_secret *ret, struct err *err)
{
	char name[2 * NAME_LABEL_MAX + 2];
	const char *equals = strchr(value, '=');

	if (!equals || equals == value || !equals[1] || (size_t)(equals - value) >= sizeof name)
		return err_set(err, -EINVAL, "--secret \"%.80s\" must be [NAMESPACE/]NAME=FILE", value);
	(void)snprintf(name, sizeof name, "%.*s", (int)(equals - value), value);
	int r = dataset_ref_parse_name(name, &ret->name, err);
	return r ? r : path_absolute(equals + 1, ret->file, err);
}

static int set_secret(struct up_options *o, const char *value, struct err *err)
{
	if (o->secret_count == UP_SECRETS_MAX)
		return err_set(err, -EINVAL, "at most %d secrets are allowed", UP_SECRETS_MAX);
	int r = up_secret_parse(value, &o->secrets[o->secret_count], err);
	o->secret_count += r == 0;
	return r;
}

int up_run_as_parse(const char *value, uid_t *ret_uid, gid_t *ret_gid, struct err *err)
{
	char *end;
	unsigned long uid = strtoul(value, &end, 10), gid = uid;

	if (end != value && *end == ':')
		gid = strtoul(end + 1, &end, 10);
	if (value[0] < '0' || value[0] > '9' || *end || !uid || uid >= UINT32_MAX || gid >= UINT32_MAX)
		return err_set(err, -EINVAL, "--run-as \"%.80s\" must be a number other than 0, or UID:GID",
			       value);
	*ret_uid = (uid_t)uid;
	*ret_gid = (gid_t)gid;
	return 0;
}

static int set_without(struct up_options *o, const char *value, struct err *err)
{
	static const char *const words[] = {SWITCHES(SWITCH_NAME)};
	char word[32];

	if (o->without)
		return err_set(err, -EINVAL, "--without is given twice; use one comma-separated list");
	for (const char *p = value; *p;) {
		size_t len = strcspn(p, ",");
		bool known = false;
		(void)snprintf(word, sizeof word, "%.*s", (int)MIN(len, sizeof word - 1), p);
		for (size_t i = 0; i < LENGTH(words); i++)
			known |= strcmp(words[i], word) == 0;
		if (!known) {
			const char *meant = nearest_word(word, words, LENGTH(words));
			return err_set(err, -EINVAL, "--without \"%s\": %s%s%s", word,
				       meant ? "did you mean \"" : "valid values are:" SWITCH_WORDS,
				       meant ? meant : "", meant ? "\"?" : "");
		}
		p += len + (p[len] == ',');
	}
	o->without = value;
	return 0;
}

static int set_size(const char *option, const char *value, uint64_t least, uint64_t *ret, struct err *err)
{
	if (bytes_parse(value, ret))
		return err_set(err, -EINVAL, "--%s \"%.80s\" is not a size; write 512Mi or 8G", option,
			       value);
	return *ret >= least
		       ? 0
		       : err_set(err, -EINVAL, "--%s %s is too small; the minimum is 16Mi", option, value);
}

static int set_port_base(struct up_options *o, const char *value, struct err *err)
{
	char *end;
	unsigned long port = strtoul(value, &end, 10);

	if (value[0] < '0' || value[0] > '9' || *end || port < 1 || port > 65500)
		return err_set(err, -EINVAL, "--port-base \"%.80s\" must be a port from 1 to 65500", value);
	o->port_base = (uint32_t)port;
	return 0;
}

static int set_name(struct up_options *o, const char *value, struct err *err)
{
	if (!name_label_valid(value))
		return err_set(err, -EINVAL,
			       "--name \"%.80s\" must be lower-case letters, digits and \"-\", at most 63",
			       value);
	(void)snprintf(o->name, sizeof o->name, "%s", value);
	return 0;
}

static int set_log_format(struct up_options *o, const char *value, struct err *err)
{
	o->json_log = strcmp(value, "json") == 0;
	return o->json_log || strcmp(value, "text") == 0
		       ? 0
		       : err_set(err, -EINVAL, "--log-format \"%.80s\" must be text or json", value);
}

static int check_days(const char *value, struct err *err)
{
	size_t digits = strspn(value, "0123456789");

	if (!digits || value[digits] || digits > 3 || strtoul(value, NULL, 10) > SCRUB_DAYS_MAX)
		return err_set(err, -EINVAL, "--scrub-days \"%.80s\" must be 0 to 365", value);
	return 0;
}

static int set_masters(struct up_options *o, const char *value, struct err *err)
{
	if (strlen(value) != 1 || !strchr("135", value[0]))
		return err_set(err, -EINVAL,
			       "--masters \"%.80s\" must be 1, 3 or 5; to use existing masters, pass --join",
			       value);
	o->masters = (uint32_t)(value[0] - '0');
	return 0;
}

/* The number of a node at the start of @text, if @end follows it; else 0. */
static uint32_t node_number(const char *text, char end)
{
	size_t digits = strspn(text, "0123456789");

	return digits && digits <= 2 && text[0] != '0' && text[digits] == end
		       ? (uint32_t)strtoul(text, NULL, 10)
		       : 0;
}

static int set_nodes(struct up_options *o, const char *value, struct err *err)
{
	o->nodes = node_number(value, 0);
	if (!o->nodes || o->nodes > UP_NODES_MAX)
		return err_set(err, -EINVAL, "--nodes \"%.80s\" must be 1 to %d", value, UP_NODES_MAX);
	return 0;
}

static int add_cache_option(struct up_options *o, int id, const char *value, struct err *err)
{
	struct cache_options checked = cache_options_default();
	uint32_t node = id == OPTION_LABEL ? node_number(value, ':') : 0;

	if (o->cache_count == LENGTH(o->cache))
		return err_set(err, -EINVAL, "too many --%s options", cache_option_name(id));
	struct up_cache_option *c = &o->cache[o->cache_count++];
	*c = (struct up_cache_option){cache_option_name(id),
				      id == OPTION_PEER_PLAINTEXT || id == OPTION_RDMA ? NULL
				      : node ? strchr(value, ':') + 1
					     : value,
				      node};
	if (id == OPTION_PEERS)
		o->peers = value;
	return cache_options_set(&checked, id, c->value, err);
}

static int set_chunks(struct up_options *o, const char *value, struct err *err)
{
	struct err why = {0};

	o->chunks = value;
	return neighbour_address_check(value, &why)
		       ? err_set(err, -EINVAL, "--chunks \"%.80s\" %.200s", value, why.text)
		       : 0;
}

int up_write_parse(const char *value, const char **ret, struct err *err)
{
	static const char *const words[] = {[WRITE_THROUGH] = "through",
					    [WRITE_BACK] = "back",
					    [WRITE_SCRATCH] = "scratch",
					    [WRITE_CACHE] = "cache"};
	const char *word = strncasecmp(value, "write", 5) == 0 ? value + 5 + (value[5] == '-') : value;

	for (enum write_mode mode = 0; mode < LENGTH(words); mode++)
		if (strcasecmp(word, words[mode]) == 0) {
			*ret = write_mode_name(mode);
			return 0;
		}
	return err_set(err, -EINVAL, "--write \"%.80s\" must be WriteThrough, WriteBack, Scratch or Cache",
		       value);
}

static int take_time(const char *text, int64_t *ret, struct err *err)
{
	int r = when_read_time(text, ret, err);

	if (r)
		return r;
	return *ret > clock_wall_ns() ? err_set(err, -EINVAL, "%.80s is in the future", text) : 0;
}

/* BUCKET/PREFIX@TIME is short for --at. A prefix that ends in such a word is written with a slash after it. */
static int take_url(struct up_options *o, const char *text, struct err *err)
{
	static char bare[PATH_MAX];
	const char *at = strrchr(text, '@');
	bool has_versions =
		text_after(text, "s3://") || text_after(text, "gs://") || text_after(text, "az://");
	int64_t ns;

	o->url.url = text;
	if (!has_versions || !at || strchr(at, '/') || strlen(text) >= sizeof bare ||
	    moment_parse(at + 1, clock_wall_ns(), &ns, NULL) != 0)
		return 0;
	(void)snprintf(bare, sizeof bare, "%.*s", (int)(at - text), text);
	o->url.url = bare;
	return take_time(at + 1, &o->url.at_ns, err);
}

static int take(struct up_options *o, int id, const char *value, struct err *err)
{
	uint64_t bytes;

	switch (id) {
	case UP_FILE:
		return add_file_option(o, value, err);
	case UP_MOUNT:
		return path_resolve_parent(value, o->mount, err);
	case UP_NAME:
		return set_name(o, value, err);
	case UP_STATE:
		return path_resolve_parent(value, o->state, err);
	case UP_MEMORY:
		o->memory = value;
		return set_size("memory", value, MEMORY_LEAST, &bytes, err);
	case UP_SCRUB_DAYS:
		o->scrub_days = value;
		return check_days(value, err);
	case UP_DRAM:
		return set_size("dram", value, MEMORY_LEAST, &o->dram_bytes, err);
	case UP_DISK:
		return set_disk(o, value, err);
	case UP_PORT_BASE:
		return set_port_base(o, value, err);
	case UP_METRICS:
		o->metrics = value;
		return 0;
	case UP_UI:
		o->ui = value;
		return 0;
	case UP_UI_KEYS:
	case UP_UI_TLS_CERT:
	case UP_UI_TLS_KEY:
		return path_absolute(value, o->ui_files[id - UP_UI_KEYS], err);
	case UP_SECRET:
		return set_secret(o, value, err);
	case UP_WITHOUT:
		return set_without(o, value, err);
	case UP_RUN_AS_ID:
		return up_run_as_parse(value, &o->uid, &o->gid, err);
	case UP_GROUP:
		o->group = value;
		return 0;
	case UP_LOG_FORMAT:
		return set_log_format(o, value, err);
	case UP_MASTER_COUNT:
		return set_masters(o, value, err);
	case UP_NODE_COUNT:
		return set_nodes(o, value, err);
	case UP_JOIN:
		o->join = value;
		return 0;
	case UP_IDENTITY:
		return path_absolute(value, o->identity, err);
	case UP_CERTIFY:
		o->certify = value;
		return 0;
	case UP_TOKEN:
		return path_absolute(value, o->token, err);
	case UP_CHUNKS:
		return set_chunks(o, value, err);
	case UP_NO_TIER:
		o->no_tier = true;
		return 0;
	case UP_WRITE:
		return up_write_parse(value, &o->url.write, err);
	case UP_SET:
		return overrides_add(&o->url.overrides, value, err);
	case UP_OVERLAY:
		if (!o->overlay_bytes)
			o->overlay_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) / 4 * (uint64_t)getpagesize();
		return 0;
	case UP_OVERLAY_DISK:
		o->overlay_on_disk = true;
		return set_size("overlay-disk", value, MEMORY_LEAST, &o->overlay_bytes, err);
	case UP_OVERLAY_SIZE:
		return set_size("overlay-size", value, MEMORY_LEAST, &o->overlay_bytes, err);
	case UP_ALLOW_OTHER:
		o->allow_other = true;
		o->url.lets_others_write = value != NULL;
		return !value || strcmp(value, "write") == 0
			       ? 0
			       : err_set(err, -EINVAL, "--allow-other=%.40s: the only value is write", value);
	case UP_DISCARD:
		o->discard_pending = true;
		return 0;
	case UP_HOLD_FORMAT:
		o->hold_format = true;
		return 0;
	case UP_DAEMON:
		o->daemon = true;
		return 0;
	case UP_HELP:
		o->help = true;
		return 0;
	case UP_PROFILE:
		o->url.profile = value;
		return 0;
	case UP_AT:
		return take_time(value, &o->url.at_ns, err);
	case UP_FORCE:
		o->url.force = true;
		return 0;
	case UP_REGION:
		o->url.region = value;
		return 0;
	case UP_ENDPOINT:
		o->url.endpoint = value;
		return 0;
	case UP_ANONYMOUS:
		o->url.anonymous = true;
		return 0;
	default:
		if (cache_option_name(id))
			return add_cache_option(o, id, value, err);
		if (o->overlay_bytes && bytes_parse(value, &bytes) == 0 && access(value, F_OK) != 0)
			return err_set(err, -EINVAL, "--overlay takes no value; write --overlay-size %.40s",
				       value);
		if (o->url.url)
			return err_set(err, -EINVAL,
				       "up takes one URL or path; for several, write Datasets and use -f");
		return take_url(o, value, err);
	}
}

static int complete_cluster(struct up_options *o, struct err *err)
{
	if (!o->join != !o->identity[0])
		return err_set(err, -EINVAL, "--join and --identity must be used together");
	if (!o->certify != !o->token[0] || (o->certify && !o->join))
		return err_set(err, -EINVAL, "--certify and --token must be used together, and need --join");
	if ((o->peers || o->no_tier) && !o->join)
		return err_set(err, -EINVAL, "--peers and --no-tier need --join");
	if (o->no_tier && (o->disk_count || o->dram_bytes))
		return err_set(err, -EINVAL, "--no-tier cannot be combined with --disk or --dram");
	for (size_t i = 0; i < o->cache_count; i++)
		if (o->cache[i].node > o->nodes)
			return err_set(err, -EINVAL, "--label names node %u, but --nodes is %u",
				       o->cache[i].node, o->nodes);
	if (o->hold_format && o->join)
		return err_set(err, -EINVAL,
			       "--hold-format cannot be combined with --join; pass it to the masters");
	if (o->url.overrides.count && o->join)
		return err_set(
			err, -EINVAL,
			"--set cannot be combined with --join; change the Datasets that the operator reads");
	if (o->url.lets_others_write && !o->url.write)
		return err_set(err, -EINVAL,
			       "--allow-other=write needs --write; with Dataset files, use --allow-other, "
			       "and spec.access says who may write");
	if (o->chunks && !o->join)
		return err_set(err, -EINVAL, "--chunks needs --join");
	if (!o->masters && !o->nodes)
		return 0;
	if (o->join || o->port_base)
		return err_set(err, -EINVAL, "--%s is for a single node, not for --masters or --nodes",
			       o->join ? "join" : "port-base");
	if (strlen(o->name) > NAME_LABEL_MAX - 2)
		return err_set(err, -EINVAL, "--name of a cluster has at most %d characters",
			       NAME_LABEL_MAX - 2);
	o->masters = MAX(o->masters, 1u);
	o->nodes = MAX(o->nodes, 1u);
	return 0;
}

static bool has_cache_option(const struct up_options *o, int id)
{
	for (size_t i = 0; i < o->cache_count; i++)
		if (strcmp(o->cache[i].name, cache_option_name(id)) == 0)
			return true;
	return false;
}

static int complete(struct up_options *o, struct err *err)
{
	if (o->help)
		return 0;
	bool scratch = o->url.write && (strcmp(o->url.write, write_mode_name(WRITE_SCRATCH)) == 0 ||
					strcmp(o->url.write, write_mode_name(WRITE_CACHE)) == 0);
	if (o->overlay_bytes && (o->url.write || !o->mount[0] || geteuid() != 0))
		return err_set(err, -EINVAL,
			       "--overlay needs root and --mount, and cannot be combined with --write");
	if (o->url.write && o->file_count)
		return err_set(err, -EINVAL,
			       "--write cannot be combined with -f; set spec.write in the Dataset");
	if (scratch && o->url.url)
		return err_set(err, -EINVAL, "--write %s uploads nothing, so it takes no URL or path",
			       o->url.write);
	if (!o->file_count && !o->url.url && !scratch)
		return err_set(err, -EINVAL,
			       "up needs a URL like s3://bucket/prefix, a path, or -f dataset.yaml");
	if (o->url.url && o->secret_count && !o->file_count)
		return err_set(
			err, -EINVAL,
			"--secret needs -f; a URL takes its keys from the environment, also for its snapshots");
	if (o->url.url && o->file_count)
		return err_set(err, -EINVAL,
			       "\"%.80s\" cannot be combined with -f; each file needs its own -f",
			       o->url.url);
	if (o->url.force && !o->url.at_ns)
		return err_set(err, -EINVAL, "--force needs --at");
	if (o->url.at_ns && (!o->url.url || o->url.write))
		return err_set(err, -EINVAL,
			       "--at needs a URL, and no --write; with -f, set spec.sources[].at");
	if (!o->url.url && (o->url.profile || o->url.region || o->url.endpoint || o->url.anonymous))
		return err_set(
			err, -EINVAL,
			"--profile, --region, --endpoint-url and --no-sign-request need a URL; with -f, "
			"set them in the Dataset");
	o->url.serves_s3 |= has_cache_option(o, OPTION_S3);
	if ((has_cache_option(o, OPTION_RDMA) || has_cache_option(o, OPTION_PEER_INTERFACES)) && !o->peers &&
	    !o->join && !o->nodes && !o->masters)
		return err_set(err, -EINVAL,
			       "--rdma and --peer-interfaces need other nodes: pass --join or --nodes");
	if (!o->mount[0] && (!o->url.serves_s3 || o->nodes || o->masters))
		return err_set(err, -EINVAL, "up needs a directory to mount on: --mount DIR");
	o->has_default_state = !o->state[0];
	if (o->has_default_state)
		(void)snprintf(o->state, sizeof o->state, "/var/lib/larder/%s", o->name);
	return complete_cluster(o, err);
}

int up_options_parse(int argc, char **argv, struct up_options **ret, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof **ret + (size_t)argc * sizeof(struct up_disk));
	struct up_options *o = memory;
	struct options words = options_over(up_option_specs, up_option_count, argc, argv);

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	(void)snprintf(o->name, sizeof o->name, "%s", INSTANCE_DEFAULT);
	o->uid = UP_RUN_AS;
	o->gid = UP_RUN_AS;
	int r = 0;
	for (int id; !r && (id = options_next(&words, err)) != OPTIONS_END;)
		r = id < 0 ? id : take(o, id, words.value, err);
	if (!r)
		r = complete(o, err);
	if (!r)
		*ret = TAKE(memory);
	return r;
}
