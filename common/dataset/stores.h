/*
 * stores - the table of the kinds of stores that a Dataset may name.
 *
 * A new store needs its fields in api/dataset_fields.h and one row here. Parsing, messages, trust domain, config hash and the
 * version gate follow from the row. S3, HTTP and file have structs and functions of their own, which stored formats depend on.
 */
#ifndef COMMON_DATASET_STORES_H
#define COMMON_DATASET_STORES_H

#include "common/dataset/dataset.h"
#include "common/dataset/fields.h"

struct dataset_store {
	const char *name;   /* of its field */
	const char *scheme; /* for labels; NULL for S3, HTTP and file */
	enum field_id field;
	enum field_id settings[SOURCE_SETTINGS]; /* the field behind each setting; 0: none */
	bool flat;          /* keys are any strings, and directories only prefixes or markers */
	bool seekable;      /* a listing can start after any key */
	bool has_identity;  /* nodes and service accounts can have an identity there */
	bool snapshot_only; /* it cannot cheaply be asked for one name or one directory */
	bool signs_time;    /* it rejects requests from a wrong clock */
	/* Rules for the names of new objects. */
	bool any_encoding;     /* else only UTF-8 */
	bool drops_final_dot;  /* "a." would be stored as "a" */
	const char *forbidden; /* characters; may be NULL */
	int (*text)(const struct dataset_source *s, char *out, size_t len);
	char *(*domain)(const struct dataset_source *s); /* the trust domain without the principal */
	void (*hash)(const struct dataset_source *s, struct hash256 *h);
};

/* The row of a valid kind. */
const struct dataset_store *dataset_store_of(enum source_kind kind);

/* 0 if the store can hold @path under that very name; else -EINVAL, or -EILSEQ for its encoding. */
MUST_CHECK int dataset_store_check_path(enum source_kind kind, const char *path);

struct holder_name {
	char text[32];
};

/* The name of the DaemonSet that mounts @claim for pvc sources. */
struct holder_name dataset_claim_holder(const char *claim);

/* The kind whose field is @id, or 0. */
enum source_kind dataset_store_by_field(enum field_id id);

/* The setting that the field @id stands for, or SOURCE_SETTINGS. */
enum source_setting dataset_setting_by_field(enum field_id id);

#endif
