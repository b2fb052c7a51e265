#include <string.h>

#include "common/base/daemon_options.h"
#include "common/base/quantity.h"
#include "metadata/master/master.h"

static const char synopsis[] =
	"usage: larder-master --state DIR --identity DIR --address HOST:PORT [options]\n"
	"       larder-master ca init|issue|token|rotate|show ...\n"
	"       larder-master backup|verify|restore FILE ...\n";

#define MIB (UINT64_C(1) << 20)

static const char *parse_address(const struct daemon_option *o, char *value)
{
	const char *colon = strrchr(value, ':');

	*(const char **)o->to = value;
	return colon && colon != value && colon[1] ? NULL : "must be of the form HOST:PORT";
}

static const char *parse_join(const struct daemon_option *o, char *value)
{
	const char **join = o->to;
	int count = 0;

	while (join[count])
		count++;
	return count == MASTER_JOIN_MAX ? "at most 16 masters are allowed"
					: parse_address(&(struct daemon_option){.to = &join[count]}, value);
}

static const char *parse_account(const struct daemon_option *o, char *value)
{
	*(const char **)o->to = value;
	return strchr(value, '/') ? NULL : "must be a service account, as NAMESPACE/NAME";
}

static const char *parse_entries(const struct daemon_option *o, char *value)
{
	uint64_t *n = o->to;

	return number_parse(value, 1u << 20, n) == 0 && *n >= MASTER_SNAPSHOT_ENTRIES && (*n & (*n - 1)) == 0
		       ? NULL
		       : "must be a power of two from 16384 to 1048576";
}

static const char *parse_segment(const struct daemon_option *o, char *value)
{
	uint64_t *bytes = o->to;

	return bytes_parse(value, bytes) == 0 && *bytes % MIB == 0 && *bytes >= 4 * MIB && *bytes <= 64 * MIB
		       ? NULL
		       : "must be whole mebibytes from 4Mi to 64Mi";
}

static int parse(struct daemon_usage *usage, int argc, char **argv, struct master_config *ret)
{
	*ret = (struct master_config){.listen = "0.0.0.0:7069",
				      .api = "0.0.0.0:7070",
				      .certify = "0.0.0.0:7068",
				      .segment_bytes = MASTER_SEGMENT_BYTES,
				      .level = LOG_INFO};
	enum daemon_parsed parsed = daemon_options_parse(usage, argc, argv);
	if (parsed)
		return (int)parsed;
	if (ret->pool && !ret->nodes)
		return daemon_refuse(usage, "pool", ret->pool, "needs --nodes");
	if (ret->kubernetes.account && !ret->kubernetes.server)
		return daemon_refuse(usage, "account", ret->kubernetes.account, "needs --kubernetes");
	if ((ret->nodes || ret->operators) && (!ret->kubernetes.server || !ret->ca))
		return daemon_refuse(usage, ret->nodes ? "nodes" : "operators",
				     ret->nodes ? ret->nodes : ret->operators, "needs --kubernetes and --ca");
	return !usage->operand_count && ret->state && ret->identity && ret->address ? 0
										    : daemon_misuse(usage);
}

int master_config_parse(int argc, char **argv, struct master_config *ret)
{
	const struct daemon_option options[] = {
		{"state", "DIR", "directory for the log, snapshots and manifests", .text = &ret->state},
		{"identity", "DIR", "tls.crt, tls.key and ca.crt; the certificate names the master's number",
		 .text = &ret->identity},
		{"address", "HOST:PORT", "address advertised to the other masters", .parse = parse_address,
		 .to = &ret->address},
		{"found", NULL, "create a new group if DIR is empty here and on all --join masters",
		 .flag = &ret->found},
		{"join", "HOST:PORT",
		 "if DIR is empty, join the group of this master (repeat for each master)",
		 .parse = parse_join, .to = ret->join},
		{"listen", "ADDRESS:PORT", "Raft listen address (default: 0.0.0.0:7069)",
		 .parse = parse_address, .to = &ret->listen},
		{"api", "ADDRESS:PORT",
		 "gRPC listen address; same port on all masters (default: 0.0.0.0:7070)",
		 .parse = parse_address, .to = &ret->api},
		{"ca", "DIR", "issue certificates from this CA (see larder-master ca init)",
		 .text = &ret->ca},
		{"certify", "ADDRESS:PORT",
		 "with --ca: listen address for first certificates (default: 0.0.0.0:7068)",
		 .parse = parse_address, .to = &ret->certify},
		{"kubernetes", "URL",
		 "the API server that reviews the tokens of pods: https://HOST[:PORT], or pod",
		 .text = &ret->kubernetes.server},
		{"account", "DIR", "with --kubernetes: service account token and ca.crt (default: the pod's)",
		 .text = &ret->kubernetes.account},
		{"nodes", "NS/ACCOUNT",
		 "with --kubernetes and --ca: service account that gets node certificates",
		 .parse = parse_account, .to = &ret->nodes},
		{"operators", "NS/ACCOUNT", "likewise, for operator certificates", .parse = parse_account,
		 .to = &ret->operators},
		{"pool", "NS/ACCOUNT", "with --nodes: likewise, for nodes that are named after their claims",
		 .parse = parse_account, .to = &ret->pool},
		{"metrics", "ADDR:PORT", "serve /metrics, /healthz and /readyz at this address",
		 .parse = parse_address, .to = &ret->metrics},
		{"segment", "SIZE", "log segment size, 4Mi to 64Mi; fixed once DIR exists (default: 8Mi)",
		 .parse = parse_segment, .to = &ret->segment_bytes},
		{"snapshot-entries", "N",
		 "snapshot interval, a power of two; same on all masters, never lowered (default: 16384)",
		 .parse = parse_entries, .to = &ret->snapshot_entries},
		{"hold-format", NULL,
		 "keep the format of writable Datasets' metadata, so that a rollback stays possible",
		 .flag = &ret->hold_format},
		{"metadata-limit", "SIZE",
		 "metadata of one writable Dataset, 1Mi to 1Ti; same on all masters (default: 8Gi)",
		 .size = &ret->metadata_limit, .min = MIB, .max = MIB * MIB,
		 .rule = "must be a size from 1Mi to 1Ti"},
		DAEMON_LOG_OPTIONS(&ret->json, &ret->level),
		{.help = "A single master may use unix:/path for each address."},
	};
	struct daemon_usage usage = {.program = "larder-master",
				     .synopsis = synopsis,
				     .options = options,
				     .count = LENGTH(options)};

	return parse(&usage, argc, argv, ret);
}
