/*
 * dataset - Datasets, their Secrets and CacheQuotas as people write them (YAML) and as programs send them (larder.v1), parsed.
 *
 * The operator parses files and sends messages; the node takes messages and validates them again. Every field, its
 * default and its limits stand in one table a kind, api/dataset_fields.h and api/quota_fields.h; the parser walks them.
 * A mistake is answered with one sentence: file, line, column, what is wrong and what would be right.
 *
 * Nothing here makes a syscall. A struct dataset does not change once it was made, so many threads may read it.
 */
#ifndef COMMON_DATASET_DATASET_H
#define COMMON_DATASET_DATASET_H

#include <stddef.h>
#include <stdint.h>

#include "api/larder/v1/types.pb-c.h"
#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/dataset/tag.h"
#include "common/source/source.h"
#include "common/source/write.h"

#define DATASET_TEXT_MAX    (4u << 20) /* bytes of a YAML file */
#define DATASET_SOURCES_MAX 32
#define DATASET_LIST_MAX    256                         /* globs, paths of one list */
#define DATASET_DOCS_MAX    1024                        /* documents of one file */
#define DATASET_LABEL_MAX   63                          /* bytes of a name or namespace: a DNS label */
#define DATASET_FULL_MAX    (2 * DATASET_LABEL_MAX + 2) /* "namespace/name" and its NUL */

#define VERSION_OF_MISSING_TAG UINT64_MAX /* no version has this number */

#define DATASET_OUTAGE_NS INT64_C(600000000000)

struct dataset_list {
	char **items; /* NUL-ended strings, owned */
	size_t count;
};

struct dataset_source {
	char *mount_path; /* "/" or "/a/b": absolute, no slash at its end, no empty or dot components */
	enum source_kind kind;
	struct {
		char *bucket;
		char *prefix; /* "" or ends in "/" */
		char *region; /* NULL unless given */
		char *endpoint; /* NULL: Amazon's of that region; else http(s)://host[:port] without a slash at its end */
		enum source_addressing addressing;
		uint32_t connections;                    /* 0: the source's default */
		uint64_t requests_per_second, bandwidth; /* of every kind of source; 0: no limit */
		char *profile;                           /* NULL: none */
		char *role_arn, *external_id;            /* NULL: none */
		char *ca_secret;                         /* name of a Secret with ca.crt; NULL: none */
		char *proxy;                             /* NULL: as the environment says */
		bool requester_pays, skip_archived;
	} s3;
	struct {
		char *url;
		enum source_index index;
	} http;
	struct {
		char *path; /* absolute, on the node */
		enum source_symlinks symlinks;
	} file;
	char *setting[SOURCE_SETTINGS]; /* of the other kinds (stores.h); NULL: not given */
	char *secret; /* name of a Secret in the dataset's namespace, or see dataset_account_of(); NULL: none */
	bool anonymous;
	struct dataset_list include; /* globs of paths below the source's own root; none: everything */
	struct dataset_list exclude; /* wins over include */
	int64_t timeout_ns;          /* foreground deadline of a read, > 0 */
	bool has_timeout;            /* the spec gives it */
	char *snapshot;              /* the directory of a snapshot to show, with a final slash; NULL: none */
	char *at; /* the time at which to show the bucket, for dataset_time_parse(); NULL: now */
	bool allows_incomplete;
};

#define SNAPSHOT_POLICIES_MAX 8

/* An item of spec.snapshots. */
struct snapshot_policy {
	char *name;
	struct dataset
		*store; /* owned; a writable dataset of the same name whose only source is the destination */
	bool by_versions, per_file;
	uint64_t max_bytes;
	char *schedule;       /* NULL: none */
	uint32_t keep;        /* 0: all */
	char *path;           /* without slashes at its ends; NULL: the root */
	char *encryption_key; /* may be NULL */
};

enum sync_mode { SYNC_SNAPSHOT, SYNC_LOOKUP, SYNC_ON_DEMAND };

enum lifetime_kind { LIFETIME_LISTING, LIFETIME_ATTRIBUTES, LIFETIME_MISS, LIFETIME_KINDS };
#define LIFETIME_UNSET INT64_C(-1)

struct freshness_rule {
	struct dataset_list paths; /* globs */
	int64_t lifetimes_ns[LIFETIME_KINDS];
};

/* spec.freshness; freshness.h evaluates it. */
struct freshness {
	bool for_tables;
	struct table_roots *tables; /* owned; what a cache node has learned with for_tables, else NULL */
	int64_t lifetimes_ns[LIFETIME_KINDS];
	struct freshness_rule *rules;
	size_t rule_count;
};

enum write_mode { WRITE_THROUGH, WRITE_BACK, WRITE_SCRATCH, WRITE_CACHE };
#define WRITE_REPLICAS_MAX 5

enum dataset_tier { DATASET_TIER_NVME = 1, DATASET_TIER_DRAM = 2 };
#define DATASET_TIERS_MAX 2

struct dataset {
	char *namespace_, *name;        /* DNS labels */
	uint64_t generation;            /* a later spec has a larger one; 0 until the operator gave one */
	char *namespace_uid, *unfilled; /* as in larder.v1.Dataset; may be NULL */
	struct dataset_source
		*sources; /* at least one, except for Scratch and Cache; their mount paths differ */
	size_t source_count;
	uint64_t version; /* 0: Latest; else the version that every reader shall see */
	char version_tag[TAG_NAME_MAX +
			 1]; /* not "": `version` is that of this tag, or VERSION_OF_MISSING_TAG */
	struct {
		bool enabled;
		uint32_t limit;
		int64_t ttl_ns;
	} automatic_tags;
	struct {
		enum sync_mode mode;
		int64_t interval_ns;       /* 0: none; see dataset_syncs_automatically() */
		bool never;                /* the interval was set to 0 */
		struct dataset_list paths; /* globs; none: everything */
		char *queue;               /* URL of the queue with change events; may be NULL */
		bool webhook;
	} sync;
	struct freshness freshness;
	struct {
		char *bucket; /* NULL: none */
		char *prefix; /* as given; see dataset_gateway_prefix() */
		bool hides_headers;
	} gateway;
	struct {
		uint32_t versions; /* most that are kept, the newest included; at least 1 */
		int64_t age_ns;    /* how long after a newer one took its place; 0: without end */
	} retention;
	struct {
		uint64_t quota_bytes; /* 0: none */
		uint64_t floor_bytes; /* 0: none; at most the quota */
		uint32_t weight;      /* at least 1 */
		uint32_t
			weight_limit; /* of its CacheQuota, set by the operator; 0: none. Its message has the lower one */
		enum dataset_tier tiers[DATASET_TIERS_MAX]; /* by preference */
		size_t tier_count;                          /* 0: any */
		bool pin;
		Larder__V1__CachePolicy__Placement placement;
		uint32_t replicas;                 /* 0: 1 */
		uint64_t span_bytes;               /* a multiple of DATASET_STRIPE_BYTES; 0: one stripe */
		struct dataset_list node_selector; /* "key=value" */
		bool share_node_sources;
		bool has_share_node_sources; /* the document gives it */
		uint8_t background_load;     /* Larder__V1__CachePolicy__BackgroundLoad */
		int64_t ttl_ns;              /* 0: none */
	} cache;
	struct {
		bool enabled;
		struct dataset_list paths; /* globs; none: everything */
		uint64_t bandwidth;        /* bytes a second; 0: no limit */
	} preload;
	struct {
		bool enabled; /* then sync.mode is OnDemand */
		enum write_mode mode;
		uint32_t replicas;     /* at least 1 */
		bool default_replicas; /* the spec gives no number */
		bool cache;
		bool exclusive;            /* nobody else writes to the source */
		bool skips_posix_metadata; /* readPosixMetadata: false */
		struct dataset_list commit_files, stream_files,
			atomic_files;                           /* globs; none: the default list */
		struct dataset_list commit_directories, scopes; /* globs */
		struct source_defaults defaults;                /* owned strings */
		uint64_t bandwidth;                             /* bytes a second; 0: no limit */
		uint64_t metadata_limit;                        /* bytes; 0: the built-in limit */
		char quota[DATASET_LABEL_MAX +
			   1]; /* its CacheQuota, if that limits metadata; set by the operator */
		uint64_t quota_metadata_limit; /* of that quota */
		uint64_t namespace_id;         /* assigned by the masters; 0 before that */
	} write;
	struct snapshot_policy *snapshots;
	size_t snapshot_count;
	struct {
		uint32_t uid, gid;
		uint16_t mode;     /* of files that bring none; never 0. Directories add x where there is r */
		bool stored_modes; /* readPosixMetadata of a read-only dataset */
		bool skips_links;  /* the same is false, and not just left out */
	} access;
	struct {
		Larder__V1__Volume__Profile profile;
		int64_t open_wait_ns;
		bool noexec, direct_reads, pin;
	} volume;
	struct dataset_list
		unacted; /* paths of fields that were given and that this version does not act on */
};

/* With all that it owns. NULL is fine; returns NULL. */
struct dataset *dataset_free(struct dataset *d);
DEFINE_CLEANUP(struct dataset *, dataset_free)

/* "namespace/name", as the catalog names it. */
void dataset_full_name(const struct dataset *d, char out[DATASET_FULL_MAX]);

/* Enumerates the stores for which @d needs credentials: its sources, then its snapshots' destinations. NULL after the last. */
const struct dataset_source *dataset_store_at(const struct dataset *d, size_t index);
const Larder__V1__Source *dataset_message_store_at(const Larder__V1__Dataset *m, size_t index);

/* "s3://bucket/prefix", "https://host/path" (without a query), "file:/path": for labels and messages, no secret in it.
 * Returns the length that the whole text has, as snprintf does. */
size_t dataset_source_text(const struct dataset_source *s, char *out, size_t len);

/* Whose bytes a source's are: endpoint, bucket, prefix and principal. Objects are shared only between equal
 * domains. Owned by the caller; NULL when out of memory. */
MUST_CHECK char *dataset_trust_domain(const struct dataset *d, size_t source);

/* Hash of all that a manifest depends on: stores, mount paths, include and exclude. A changed one needs a new sync. */
uint64_t dataset_config_hash(const struct dataset *d);

/* huggingFace.repos, separated by spaces and borrowed from @d; NULL if it has none, or @d is NULL. */
static inline const char *dataset_hub_patterns(const struct dataset *d)
{
	return d && d->source_count == 1 ? d->sources->setting[SOURCE_PATTERNS] : NULL;
}

/* Whether change events keep its versions fresh. */
bool dataset_follows_events(const struct dataset *d);

/* How long a mount waits for a store that is down; 0 if a `timeout` in the spec decides. */
int64_t dataset_outage_ns(const struct dataset *d);

/* The time between periodic syncs; 0: there are none. */
int64_t dataset_sync_interval(const struct dataset *d);

/* Whether it is listed again by itself while it is in use. */
bool dataset_syncs_automatically(const struct dataset *d);

/* What precedes the dataset's keys in gateway.bucket: "", or text that ends in a slash. It is borrowed from @d. */
const char *dataset_gateway_prefix(const struct dataset *d);

/* Whether a path below the source's root (no slash at its start) is part of the dataset by include and exclude. */
bool dataset_source_takes(const struct dataset_source *s, const char *path, size_t len);

/* ---- secrets ---- */

/* What a Secret may hold; the value is text without NUL. */
#define SECRET_KEYS(X)                         \
	X(ACCESS_KEY, "AWS_ACCESS_KEY_ID")     \
	X(SECRET_KEY, "AWS_SECRET_ACCESS_KEY") \
	X(SESSION_TOKEN, "AWS_SESSION_TOKEN")  \
	X(USERNAME, "username")                \
	X(PASSWORD, "password")                \
	X(TOKEN, "token")                      \
	X(TLS_CRT, "tls.crt")                  \
	X(TLS_KEY, "tls.key")                  \
	X(CA_CRT, "ca.crt")                    \
	SOURCE_STORE_KEYS(X)

enum secret_key {
#define X(id, name) SECRET_##id,
	SECRET_KEYS(X)
#undef X
		SECRET_KEY_COUNT
};

struct secret {
	char *namespace_, *name;
	char *value[SECRET_KEY_COUNT]; /* owned, wiped when freed; NULL: not given */
};

/* Wipes the values, then frees. NULL is fine; returns NULL. */
struct secret *secret_free(struct secret *s);
DEFINE_CLEANUP(struct secret *, secret_free)

/* The key's name in YAML. */
const char *secret_key_name(enum secret_key key);

/* Fills *ret with pointers borrowed from @s; a NULL @s is anonymous. */
void secret_credential(const struct secret *s, struct source_credential *ret);

/* What source_new() needs to know of @s, but for label and root: pointers borrowed from the arguments. @ca: the Secret of its
 * caSecretRef, or NULL. */
void dataset_source_config(const struct dataset_source *s, const struct secret *secret,
			   const struct secret *ca, struct source_config *ret);

/* ---- quotas of namespaces ---- */

#define QUOTAS_MAX 255

/* A CacheQuota: what the datasets of some namespaces may hold together, and are promised. */
struct quota {
	char *name;                                           /* a DNS label */
	struct dataset_list namespaces;                       /* DNS labels, at least one */
	uint64_t floor_bytes, limit_bytes;                    /* 0: none. The floor is at most the limit */
	uint64_t metadata_limit, dataset_limit, weight_limit; /* 0: none. Only the operator knows them */
};

/* NULL is fine; returns NULL. */
struct quota *quota_free(struct quota *q);
DEFINE_CLEANUP(struct quota *, quota_free)

/* Whether it is that of the namespace. */
bool quota_has(const struct quota *q, const char *namespace_);

/* Whether @q may stand beside @other: they have different names and no namespace in common. 0, -EEXIST with words. */
MUST_CHECK int quota_clash(const struct quota *q, const struct quota *other, struct err *err);

/* ---- YAML ---- */

struct dataset_file {
	struct dataset **datasets;
	size_t dataset_count;
	struct secret **secrets;
	size_t secret_count;
	struct quota **quotas;       /* any two of them may stand beside each other */
	size_t quota_count;          /* at most QUOTAS_MAX */
	struct dataset_list ignored; /* one message for each document of another kind */
};

/* Parses a file of Datasets, Secrets and CacheQuotas (YAML; JSON is YAML). @file names it in errors. An empty file has none.
 * 0 with *ret owned by the caller; -EINVAL, -EFBIG (a limit above) or -ERR_UNSUPPORTED, with words; -ENOMEM. */
MUST_CHECK int dataset_file_parse(const char *file, const char *text, size_t len, struct dataset_file **ret,
				  struct err *err);
struct dataset_file *dataset_file_free(struct dataset_file *f);
DEFINE_CLEANUP(struct dataset_file *, dataset_file_free)

/* ---- messages ---- */

/* A new message with copies of everything; ended by larder__v1__dataset__free_unpacked(m, NULL). 0 or -ENOMEM. */
MUST_CHECK int dataset_to_message(const struct dataset *d, Larder__V1__Dataset **ret);
/* As above; its values are secrets: end it with secret_message_free(). */
MUST_CHECK int secret_to_message(const struct secret *s, Larder__V1__Credential **ret);
/* All quotas that there are; ended by larder__v1__quotas__free_unpacked(m, NULL). 0 or -ENOMEM. */
MUST_CHECK int quotas_to_message(const struct quota *const *quotas, size_t count, uint64_t generation,
				 Larder__V1__Quotas **ret);
/* Wipes the values, then frees. NULL is fine; returns NULL. */
Larder__V1__Credential *secret_message_free(Larder__V1__Credential *m);

/* Validates a message as strictly as the parser does a file; the sender is not trusted. What is not given gets its
 * default. 0 with *ret owned by the caller; -EINVAL, -ERR_UNSUPPORTED with words; -ENOMEM. */
MUST_CHECK int dataset_from_message(const Larder__V1__Dataset *m, struct dataset **ret, struct err *err);
MUST_CHECK int secret_from_message(const Larder__V1__Credential *m, struct secret **ret, struct err *err);
/* @ret has room for QUOTAS_MAX; each that it gets is the caller's. */
MUST_CHECK int quotas_from_message(const Larder__V1__Quotas *m, struct quota **ret, size_t *ret_count,
				   struct err *err);

/* The keys of a service account go by this and its name, which no Secret can have. */
#define DATASET_ACCOUNT_PREFIX "account:"

/* The service account that the name of a credential stands for, borrowed from it; NULL: it is a Secret's, or NULL. */
const char *dataset_account_of(const char *name);

/* Whether @text is a DNS label (RFC 1123: 1 to 63 of a-z, 0-9 and '-', alphanumeric at both ends). */
bool dataset_label_valid(const char *text);

/* Whether it is a DNS subdomain: labels with dots between them, at most 253 bytes. Most objects of Kubernetes are named so. */
bool dataset_subdomain_valid(const char *text);

/* Whether a source names no credentials of its own and would use the node's. */
bool dataset_source_uses_node_identity(const struct dataset_source *s);

/* Whether this node may exchange the data of @s with its peers. For a file system path, or a store read with the node's own
 * identity, that needs cache.shareNodeSources, or an identity from an environment that all nodes have. @env is getenv(3). */
bool dataset_source_is_shared(const struct dataset *d, const struct dataset_source *s,
			      char *(*env)(const char *name));

/* Fills in the default of cache.shareNodeSources for a cluster whose nodes all have the same identity. */
void dataset_assume_same_identity(struct dataset *d);

#endif
