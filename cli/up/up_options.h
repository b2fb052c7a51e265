/*
 * up_options - the command line of `larder up`.
 */
#ifndef CLI_UP_UP_OPTIONS_H
#define CLI_UP_UP_OPTIONS_H

#include <errno.h>
#include <limits.h>
#include <stdint.h>
#include <sys/types.h>

#include "cli/names.h"
#include "cli/up/url_dataset.h"
#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/mem.h"
#include "common/base/options.h"
#include "common/cache_options.h"

#define UP_FILES_MAX   64
#define UP_SECRETS_MAX 64
#define UP_MASTERS_MAX 5
#define UP_NODES_MAX   32
#define UP_UI_FILES    3
#define UP_RUN_AS      RUN_AS_DEFAULT

struct command;

/* Prints usage, summary and the options in groups. */
void up_help(const struct command *self);

extern const struct option_spec up_option_specs[];
extern const size_t up_option_count;

struct up_disk {
	char path[PATH_MAX];
	uint64_t bytes_max;
	uint32_t percent; /* of its file system, in place of that */
};

struct up_secret {
	struct dataset_ref name;
	char file[PATH_MAX];
};

/* All paths are absolute: a daemon leaves its working folder. */
struct up_cache_option {
	const char *name, *value; /* value NULL: a switch */
	uint32_t node;            /* of --nodes, that it is for; 0: all */
};

struct up_options {
	char files[UP_FILES_MAX][PATH_MAX];
	size_t file_count;
	char file_options[UP_FILES_MAX][PATH_MAX]; /* the same as given, so with directories */
	size_t file_option_count;
	struct url_options url; /* a Dataset without a file */
	char mount[PATH_MAX];
	char name[NAME_LABEL_MAX + 1]; /* of the instance */
	char state[PATH_MAX];
	struct up_cache_option cache[64];
	size_t cache_count;
	const char *peers; /* of --peers */
	bool no_tier;
	const char *scrub_days; /* as given, checked; NULL: the node's default */
	const char *memory;     /* as given, checked; NULL: the node's default */
	uint64_t dram_bytes;    /* 0: no DRAM tier */
	uint32_t port_base;     /* 0: no TCP; gRPC listens on the next port */
	const char *metrics;
	const char *ui;                       /* the console's address; NULL: none */
	char ui_files[UP_UI_FILES][PATH_MAX]; /* its access keys, certificate and private key; "": none */
	const char *without;
	struct up_secret secrets[UP_SECRETS_MAX];
	size_t secret_count;
	uint32_t masters, nodes; /* of a cluster on this machine; both 0: it is none */
	const char *join; /* addresses of masters that run elsewhere, by commas; NULL: it has its own */
	char identity[PATH_MAX]; /* of the node, with that */
	const char *certify;     /* addresses where it gets its certificate; NULL: it has one */
	char token[PATH_MAX];    /* with that */
	const char *chunks;      /* where it gives other nodes manifest chunks; NULL: nowhere */
	uid_t uid;
	gid_t gid;
	const char *group; /* that may inspect and load; NULL: none */
	gid_t group_id;
	bool has_default_state;
	bool overlay_on_disk;
	uint64_t overlay_bytes; /* 0: no overlay */
	bool allow_other, discard_pending, hold_format, json_log, daemon, help;
	size_t disk_count;      /* 0 without DRAM: a tier below the state folder */
	struct up_disk disks[]; /* room for one a word of the command line, its first too */
};

/* Reads the command line. 0 with *ret owned by the caller (mem_free()), -EINVAL with words: a usage error; -ENOMEM. */
MUST_CHECK int up_options_parse(int argc, char **argv, struct up_options **ret, struct err *err);

/* Adds the value of --file to @files: a file, the manifests in a directory, or "-" for standard input. 0, -errno with a message. */
MUST_CHECK int up_files_add(const char *value, char files[UP_FILES_MAX][PATH_MAX], size_t *count,
			    struct err *err);

/* "[NAMESPACE/]NAME=FILE"; "UID[:GID]", neither 0. 0, or -EINVAL with words. */
MUST_CHECK int up_secret_parse(const char *value, struct up_secret *ret, struct err *err);
MUST_CHECK int up_run_as_parse(const char *value, uid_t *ret_uid, gid_t *ret_gid, struct err *err);

/* The static name of a write mode, also for spellings like write-back and back. 0, or -EINVAL with a message. */
MUST_CHECK int up_write_parse(const char *value, const char **ret, struct err *err);

#endif
