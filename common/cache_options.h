/*
 * cache_options - options of larder-node that `larder up` takes too, checks in the same way, and passes on.
 */
#ifndef COMMON_CACHE_OPTIONS_H
#define COMMON_CACHE_OPTIONS_H

#include <errno.h>

#include "common/base/label.h"
#include "common/base/options.h"

#define RUN_AS_DEFAULT 65532u /* the user of the daemons, where root starts them */

#define PEER_PORT           "7071"
#define PEER_INTERFACES_MAX 16
#define WRITABLE_ROOTS_MAX  16

enum cache_option {
	OPTION_PEERS = 1000,
	OPTION_PEER_PLAINTEXT,
	OPTION_PEER_INTERFACES,
	OPTION_RDMA,
	OPTION_PEER_TIMEOUT,
	OPTION_REPAIR_DELAY,
	OPTION_LABEL,
	OPTION_KEEP_FREE,
	OPTION_HANDOVER_RATE,
	OPTION_CPUS,
	OPTION_MASTERS_WAIT,
	OPTION_WRITABLE_FILE_ROOT,
	OPTION_S3,
	OPTION_S3_KEYS,
	OPTION_S3_DOMAIN,
	OPTION_S3_TLS_CERT,
	OPTION_S3_TLS_KEY,
	OPTION_S3_LDAP,
	OPTION_S3_AUDIT,
	OPTION_S3_CORS
};

/* Rows for a table of struct option_spec, in the order of the enum. */
/* clang-format off */
#define CACHE_OPTION_SPECS \
	{OPTION_PEERS, 0, "peers", "ADDR:PORT", "share the cache with the other nodes at this address (port " PEER_PORT ")"}, \
	{OPTION_PEER_PLAINTEXT, 0, "peer-plaintext", NULL, "authenticate peers by TLS, but send data unencrypted"}, \
	{OPTION_PEER_INTERFACES, 0, "peer-interfaces", "NAME,...", "more network interfaces on which to serve peers"}, \
	{OPTION_RDMA, 0, "rdma", NULL, "move data between nodes by RDMA, unencrypted (experimental)"}, \
	{OPTION_PEER_TIMEOUT, 0, "peer-timeout", "SECONDS", "silence after which a peer counts as down (default: 1)"}, \
	{OPTION_REPAIR_DELAY, 0, "repair-delay", "SECONDS", "wait before a lost node's data is restored (default: 300)"}, \
	{OPTION_LABEL, 0, "label", "KEY=VALUE", "node label, for cache.nodeSelector and zones (repeatable)"}, \
	{OPTION_KEEP_FREE, 0, "keep-free", "PERCENT", "part of each cache disk to leave free (default: 20, at most 20Gi)"}, \
	{OPTION_HANDOVER_RATE, 0, "handover-rate", "SIZE", \
	 "bytes a second for drains and repair (default: 32Mi per CPU, at least 128Mi)"}, \
	{OPTION_CPUS, 0, "cpus", "N", "size thread pools and buffers for N CPUs (default: those available)"}, \
	{OPTION_MASTERS_WAIT, 0, "masters-wait", "SECONDS", "how long writable mounts wait for the masters (default: 600)"}, \
	{OPTION_WRITABLE_FILE_ROOT, 0, "writable-file-root", "DIR", "let file sources at or below DIR be written (repeatable)"}, \
	{OPTION_S3, 0, "s3", "ADDR:PORT", "serve the Datasets by the S3 API at this address"}, \
	{OPTION_S3_KEYS, 0, "s3-keys", "FILE", "with --s3: the clients' access keys (larder up makes one by default)"}, \
	{OPTION_S3_DOMAIN, 0, "s3-domain", "DOMAIN", "with --s3: also accept the host BUCKET.DOMAIN (default: localhost)"}, \
	{OPTION_S3_TLS_CERT, 0, "s3-tls-cert", "FILE", "with --s3: serve HTTPS with this PEM certificate chain"}, \
	{OPTION_S3_TLS_KEY, 0, "s3-tls-key", "FILE", "with --s3-tls-cert: its private key"}, \
	{OPTION_S3_LDAP, 0, "s3-ldap", "FILE", "with --s3: give temporary keys to LDAP users, by these settings"}, \
	{OPTION_S3_AUDIT, 0, "s3-audit", NULL, "with --s3: log each request as a line of JSON"}, \
	{OPTION_S3_CORS, 0, "s3-cors", "ORIGINS", "with --s3: web pages that may use it, separated by commas, or *"}
/* clang-format on */

/* Strings are borrowed from the command line. */
struct cache_options {
	const char *peers;                                                         /* NULL: no peer cache */
	const char *s3, *s3_keys, *s3_domain, *s3_tls_cert, *s3_tls_key, *s3_ldap; /* NULL: not given */
	const char *s3_cors;
	const char *peer_interfaces; /* names, separated by commas; NULL: none */
	bool peer_plaintext, rdma, s3_audit;
	int64_t peer_timeout_ns, repair_delay_ns, masters_wait_ns;
	const char *labels[LABELS_PER_NODE_MAX];
	size_t label_count;
	const char *writable_roots[WRITABLE_ROOTS_MAX];
	size_t writable_root_count;
	uint64_t handover_rate; /* bytes a second; 0: by the number of CPUs */
	uint32_t cpus;          /* 0: those available */
	uint32_t keep_free_percent;
	uint64_t keep_free_max; /* bytes; 0: no cap */
};

/* The values without any option. */
struct cache_options cache_options_default(void);

/* Whether a file source at the clean, absolute @path may be written. @o may be NULL. */
bool cache_options_allow_writes(const struct cache_options *o, const char *path);

/* The name of option @id; NULL if it is not one of these. */
const char *cache_option_name(int id);

/* Applies one of these options. 0, or -EINVAL with a message that names it. */
MUST_CHECK int cache_options_set(struct cache_options *o, int id, const char *value, struct err *err);

#endif
