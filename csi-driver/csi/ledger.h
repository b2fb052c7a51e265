/*
 * ledger - what this driver has staged, published and had mounted, so that the next one goes on with it: a file each, in a folder
 * that ends with the machine, as mounts do (docs/formats/volume-record.md).
 *
 * Threads: one at a time.
 */
#ifndef CSI_DRIVER_CSI_LEDGER_H
#define CSI_DRIVER_CSI_LEDGER_H

#include "common/base/list.h"
#include "common/dataset/dataset.h"
#include "csi-driver/mounter.h"

#define LEDGER_RECORDS_MAX 16384
#define LEDGER_VOLUME_MAX  256 /* bytes of an id, with its NUL */
#define LEDGER_SESSION_MAX 160

enum record_kind { RECORD_STAGED, RECORD_PUBLISHED, RECORD_SESSION };

struct record {
	struct list link;
	enum record_kind kind;
	char *path; /* with the kind its key; of a session the name of its folder */
	char volume[LEDGER_VOLUME_MAX];
	char dataset[DATASET_FULL_MAX];
	uint64_t terms;                   /* terms_hash() */
	char session[LEDGER_SESSION_MAX]; /* of what is published: the path of that record; "": none yet */
	uint8_t id
		[MOUNTER_SESSION_BYTES]; /* of a session, or of the one that a pod was given; zero: not known */
	int64_t mounted_ns;              /* of a session: when it got that id, since 1970; not saved */
	int64_t renew_ns; /* of what is published: when to renew its reservation, CLOCK_MONOTONIC; not saved */
	char tag[TAG_NAME_MAX + 1]; /* that the pod named at its first publish; "": none */
	uint64_t version;           /* of that tag, which the volume keeps; 0: it follows the dataset */
	int64_t tag_renew_ns; /* when to tell the masters that it is still in use, CLOCK_MONOTONIC; not saved */
	char notice[256];     /* as in AdmitReply, until the pod has got it as an event; not saved */
	bool exclusive;
	char tenant[DATASET_LABEL_MAX + 1]; /* whose CacheQuota caps that limit; not stored */
	bool knows_limit; /* this process has seen a publish of it, and so the next field is valid; not saved */
	char *limited;    /* owned: the directory that the volume's size limits; NULL: none */
	bool done;        /* it was published, and not only begun */
	bool busy;        /* a call works on it; in no file */
};

struct ledger {
	int dir_fd;
	struct list records;
	size_t count;
};

/* Reads the folder @path, which is made if need be; what is no record is left alone, with a line in the log. 0, or -errno with
 * words: -EBUSY while another process has it. ledger_done() ends it either way. */
MUST_CHECK int ledger_init(struct ledger *l, const char *path, struct err *err);
void ledger_done(struct ledger *l);

/* NULL: there is none. */
struct record *ledger_find(const struct ledger *l, enum record_kind kind, const char *path);

/* A new one, in memory alone. 0; with words: -ENOSPC, -ENOMEM. */
MUST_CHECK int ledger_add(struct ledger *l, enum record_kind kind, const char *path, struct record **ret,
			  struct err *err);

/* Writes it as it is now. 0, or -errno with words. */
MUST_CHECK int ledger_save(const struct ledger *l, const struct record *r, struct err *err);

/* Removes its file and frees it. */
void ledger_remove(struct ledger *l, struct record *r);

#endif
