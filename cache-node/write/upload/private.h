/*
 * private - the state of the part `upload`.
 */
#ifndef CACHE_NODE_WRITE_UPLOAD_PRIVATE_H
#define CACHE_NODE_WRITE_UPLOAD_PRIVATE_H

#include "cache-node/write/upload/upload.h"
#include "common/source/write/upload_window.h"

#define TEMPORARY_NAME_SIZE 64

struct volume_uploader {
	atomic_bool has_uploaded;
	atomic_bool has_failed;        /* an upload has, since no change was last pending */
	atomic_bool can_delete;        /* as a test object has shown */
	atomic_bool has_backlog;       /* the last CLAIM has left changes that it could not take yet */
	atomic_bool check_claims;      /* see claims_note_deletion() */
	_Atomic int64_t store_tidy_ns; /* when uploads_tidy() next lists the store; 0: it has not yet */
	atomic_bool was_mounted;       /* this and the next: see volume_probe_store() */
	atomic_bool is_probing;
	atomic_uint sending;          /* calls of send_content() */
	atomic_bool has_wasted_parts; /* of a file that was being written, since the last large upload */

	pthread_mutex_t lock; /* a leaf; guards the rest */
	struct list claims;
	char foreign_object
		[TEMPORARY_NAME_SIZE]; /* a temporary one that another cluster has left; "": none is known */
	struct upload_window window;   /* of small files; it sets volume.upload_limit */
	struct unfinished {
		struct source_upload *upload; /* owned, like the next; at most one of them is set */
		struct stream *stream;
		uint64_t inode, version; /* inode 0: the slot is free */
		int64_t kept_ns;
	} unfinished[2 * UPLOADS_MIN];
};

/* ---- temporaries.c ---- */

/* Deletes the temporary files of uploads that are older than @age_ns, and looks for the temporary objects of other clusters. */
MUST_CHECK int temporaries_sweep(struct volume *v, const struct source_writer *w, int64_t age_ns,
				 struct err *err);

/* ---- claims.c ---- */

/* Sets v->upload_limit from the window, and returns it. */
uint32_t claims_update_limit(struct volume *v);

struct claim {
	struct list link;               /* volume_uploader.claims */
	atomic_bool cancel;             /* the claim is lost, or its result is not wanted any more */
	_Atomic int64_t valid_until_ns; /* by clock_boot_ns(); after it, another node may have taken over */
	_Atomic uint64_t sent_bytes;    /* since the last renewal */
	atomic_bool is_ending;          /* see agenda_count_ending() */
	int64_t renewed_ns;             /* guarded by volume_uploader.lock */
	struct volume *volume;
	NsChange *change; /* owned */
};
/* Starts renewing @change, which it takes, and which was asked for at the clock_boot_ns() @asked_ns. */
void claim_begin(struct claim *c, struct volume *v, NsChange *change, int64_t asked_ns);
void claim_end(struct claim *c);

/* Writes ns_scope_bits() of this node's uploads to @ret, and returns their number. */
size_t claims_list_scopes(struct volume *v, uint32_t ret[UPLOADS_MAX]);
/* A writer whose calls are canceled with the claim, and when that may have expired. */
MUST_CHECK int claim_writer(struct claim *c, struct source_writer *ret, struct err *err);

/* ---- early_probe.c ---- */
/* For source_probe_conditions(). A node always uses the same, so restarts add no objects to a bucket that refuses deletions. */
uint64_t volume_probe_id(struct volume *v);

/* ---- upload.c ---- */
/* Tests whether the store enforces conditions, and puts the result into @report. */
MUST_CHECK int upload_probe(struct volume *v, const struct source_writer *w, NsRequest *report,
			    struct err *err);
/* What a program is told of the store's refusal @code. */
int upload_refusal_code(int code);

/* The tag of an upload that begins in the state of @reply. */
void upload_tag(const struct volume *v, const NsReply *reply, uint64_t version, char ret[SOURCE_TAG_MAX + 1]);
/* The same for the upload of @content under @claim: it counts its requests, and names the objects that it outdates. */
[[nodiscard]] int upload_tag_of_claim(const struct volume *v, const struct source_writer *writer,
				      const NsChange *claim, const NsReply *content,
				      char ret[SOURCE_TAG_MAX + 1], struct err *err);

/* ---- send.c: puts the content of a file into the store ---- */
struct send_request {
	struct content *content; /* of any regular file, also one without a name */
	const struct source_writer *writer;
	const char *key;
	const struct source_condition *condition;
	const char *tag;
	const NsChange *
		change; /* the claim that this carries out; NULL: there is none, and no streamed parts are used */
	/* Copies this object inside the store instead; content may then be NULL. -EOPNOTSUPP if the store cannot. */
	const NsObject *copy_of;
	bool copies_version;      /* as in struct direct_request */
	struct volume *volume;    /* needed only without content */
	const NsHeaders *headers; /* NULL: those of the inode */
	/* Inherits no headers, metadata or tags from the original. A file that an S3 client has put never inherits. */
	bool replaces_headers;
	bool is_short_lived;          /* as in source_attributes */
	bool *lacks_metadata;         /* the same */
	_Atomic uint64_t *sent_bytes; /* counts what is read for sending; may be NULL */
};
/* Copies what the store has already, and sends the rest. Errors are those of write.h and content_read(). */
MUST_CHECK int send_content(const struct send_request *q, struct source_object *ret, struct err *err);

/* @bytes were read for sending. */
void send_note_progress(const struct send_request *q, size_t bytes);

/* @a then borrows from the request. */
void send_attributes_init(struct send_attributes *a, const struct send_request *q);

/* ---- stored_ranges.c: the bytes of a file that the store can copy from its object and its spills ---- */
struct stored_ranges {
	struct source_reuse reuse; /* points into the rest */
	uint64_t bytes;
	struct spill_original *originals; /* owned */
	char base_key[NS_PATH_MAX + 1];
	struct source_range ranges[];
};

/* Finds none for a file that is all in its object. The caller frees *@ret. */
MUST_CHECK int stored_ranges_find(const struct content *c, struct stored_ranges **ret);
/* Accepts NULL; returns NULL. */
struct stored_ranges *stored_ranges_free(struct stored_ranges *s);
DEFINE_CLEANUP(struct stored_ranges *, stored_ranges_free)

/* ---- marker.c ---- */

/* Carries out the MARK or UNMARK of @claim at @key, and may add to the request @finish. 1 if it has put no marker, because that
 * could not be deleted, or has left that of another cluster; else 0 or -errno. */
MUST_CHECK int marker_store(struct claim *claim, const struct source_writer *w, const char *key,
			    NsRequest *finish, struct err *err);

/* ---- tree_copy.c: copies of whole directories inside the store ---- */

#define TREE_COPY_ENTRIES_MAX 25000u /* bounds the request that forgets the files of such a copy */

struct tree_copy {
	struct claim *claim;
	const struct source_writer *writer;
	const char *from, *to; /* paths without a final slash; a NULL `from` deletes `to` */
	bool only_adds;        /* what `to` has already stays as it is */
	const char *marker;    /* the key of the marker that vouches for `from`; may be NULL */
};

/* Makes one directory equal to the other, apart from the marked directories in both. It skips what an earlier attempt has
 * copied. 1 if it has stopped because the marker is gone, -EOVERFLOW if there are too many entries, or an error of write.h. */
MUST_CHECK int tree_copy(const struct tree_copy *q, struct err *err);

/* ---- unfinished.c: uploads that failed or began early, whose parts the next attempt need not send ---- */

/* Takes @upload, which has the content of @n. Accepts NULL. */
void unfinished_keep(struct volume *v, const NsInode *n, struct source_upload *upload);
/* The upload that was kept for the content of @n, now the caller's; or NULL. */
struct source_upload *unfinished_take(struct volume *v, const NsInode *n);
/* The same for the stream of a closed file. */
void unfinished_keep_stream(struct volume *v, const NsInode *n, struct stream *s);
struct stream *unfinished_take_stream(struct volume *v, const NsInode *n);
/* Whether any of either kind is kept. */
bool unfinished_exist(struct volume *v);
/* Aborts those that were kept before @before_ns. */
void unfinished_drop(struct volume *v, int64_t before_ns);

/* ---- stream.c ---- */

/* Aborts its upload. Accepts NULL; returns NULL. */
struct stream *stream_free(struct stream *s);
/* Stops @s, and returns its upload, which may be NULL and is now the caller's. */
struct source_upload *stream_take_upload(struct stream *s);

/* Completes the stream of the file as the upload for q->change. -ENOENT if there is none that fits. */
[[nodiscard]] int stream_complete(const struct send_request *q, struct source_object *ret, struct err *err);

/* ---- failover.c ---- */

/* Names another node of the pool that answers, or leaves @ret as it is. */
void failover_choose(struct volume *v, char ret[NS_NAME_MAX + 1]);

/* This node has stored @c. If another one had just failed at that, it is reported. */
void failover_note_success(struct volume *v, const NsChange *c);

#endif
