/*
 * larder-seed SNAPSHOTS_DIR STORE NAMESPACE_ID FILES - adds the directory `seeded` with that many Scratch files to the store of a
 * stopped master that is alone in its group. The records are like those of larder-namespace, but bypass the log, which would take
 * half an hour for ten million files.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/quantity.h"
#include "common/base/rng.h"
#include "common/namespace/records/records.h"
#include "metadata/store/store.h"

enum { WRITERS = 32, FILE_BYTES = 4096, BATCH_RECORDS = 500000, LABEL_BYTES = 320, VALUE_BYTES = 256 };
#define FIRST_LEASE (UINT64_C(1) << 48) /* above those of larder-namespace */
#define FILE_NS     100000              /* between two files */

struct seeder {
	struct txn txn;
	struct db_snapshot *base;
	struct kv_totals totals;
	uint64_t files, first_inode, directory, added_bytes;
	int64_t began_ns;
	struct rng rng;
	char *holders[2];
	uint8_t value[VALUE_BYTES];
};

/* Makes the @index th record of a table in key order. Its value goes to s->value, and its length is returned. */
typedef size_t record_fn(struct seeder *s, uint64_t index, struct key *ret);

static void exit_on_error(int r, const struct err *err)
{
	if (!r)
		return;
	(void)fprintf(stderr, "larder-seed: %s\n", err_words(err, r));
	_Exit(1);
}

/* Files are numbered in the order of creation, in which the writers take turns. Names and leases sort by writer. */
static uint64_t file_by_writer(const struct seeder *s, uint64_t index)
{
	return index % (s->files / WRITERS) * WRITERS + index / (s->files / WRITERS);
}

static uint64_t lease_of(uint64_t file)
{
	return FIRST_LEASE | (file % WRITERS) << 32 | file / WRITERS;
}

static char *name_of(uint64_t file, char out[64])
{
	(void)snprintf(out, 64, "part-%05" PRIu64 "-%08" PRIu64 ".parquet", file % WRITERS + 1,
		       file / WRITERS);
	return out;
}

static size_t blob_record(struct seeder *s, uint64_t index, struct key *ret)
{
	const NsBlob blob = {NS_INIT(blob),        .lease = lease_of(file_by_writer(s, index)),
			     .sequence = 1,        .size = FILE_BYTES,
			     .references = 1,      .n_holders = LENGTH(s->holders),
			     .holders = s->holders};

	*ret = key_id(&s->txn, TABLE_BLOB, blob.lease);
	key_add_number(ret, blob.sequence);
	return protobuf_c_message_pack(&blob.base, s->value);
}

static size_t entry_record(struct seeder *s, uint64_t index, struct key *ret)
{
	uint64_t file = file_by_writer(s, index);
	char name[64];

	(void)name_of(file, name);
	*ret = key_id(&s->txn, TABLE_ENTRY, s->directory);
	key_add(ret, name, strlen(name));
	put_le64(s->value, s->first_inode + file);
	return 8;
}

static size_t extents_record(struct seeder *s, uint64_t file, struct key *ret)
{
	const struct extent extent = {.length = FILE_BYTES, .blob = {lease_of(file), 1}};

	*ret = key_id(&s->txn, TABLE_EXTENTS, s->first_inode + file);
	memcpy(s->value, &extent, sizeof extent);
	return sizeof extent;
}

static size_t inode_record(struct seeder *s, uint64_t file, struct key *ret)
{
	int64_t time_ns = s->began_ns + (int64_t)(file * FILE_NS);
	char name[64];
	const NsInode n = {NS_INIT(inode),
			   .id = s->first_inode + file,
			   .parent = s->directory,
			   .name = name_of(file, name),
			   .mode = S_IFREG | 0644,
			   .size = FILE_BYTES,
			   .version = rng_next(&s->rng),
			   .must_keep = true,
			   .atime = time_ns + (int64_t)rng_below(&s->rng, FILE_NS),
			   .mtime = time_ns + (int64_t)rng_below(&s->rng, FILE_NS),
			   .ctime = time_ns + (int64_t)rng_below(&s->rng, FILE_NS)};

	*ret = key_id(&s->txn, TABLE_INODE, n.id);
	return protobuf_c_message_pack(&n.base, s->value);
}

static void add_batch(struct seeder *s, record_fn *make, uint64_t first)
{
	CLEANUP(db_unref) struct db_snapshot *before = s->base;
	CLEANUP(db_batch_free) struct db_batch *batch = NULL;
	struct err err = {0};
	struct key key;

	exit_on_error(db_batch_new(before, &batch, &err), &err);
	for (uint64_t i = first; i < MIN(first + BATCH_RECORDS, s->files); i++) {
		size_t len = make(s, i, &key);
		const struct kv_record record = {{key.bytes, key.len}, {s->value, len}};
		kv_totals_add(&s->totals, &record);
		exit_on_error(db_batch_add(batch, record.key, &record.value, &err), &err);
	}
	exit_on_error(db_batch_commit(batch, s->totals, (struct slice){0}, &s->base, &err), &err);
}

/* Links the directory, and counts its files. */
static void add_directory(struct txn *t)
{
	const struct seeder *s = CONTAINER_OF(t, struct seeder, txn);
	const NsInode dir = {NS_INIT(inode),          .id = s->directory,
			     .parent = NS_ROOT,       .name = ns_text("seeded"),
			     .mode = S_IFDIR | 0755,  .entries = s->files,
			     .listed_ns = s->began_ns};
	NsInode *root = inode_get(t, NS_ROOT);
	struct key entry = key_id(t, TABLE_ENTRY, NS_ROOT);

	key_add(&entry, "seeded/", strlen("seeded/"));
	txn_put_number(t, entry, dir.id);
	inode_save(t, &dir);
	root->entries++;
	root->subdirectories++;
	inode_save(t, root);
	for (size_t i = 0; i < LENGTH(s->holders); i++)
		txn_put_number(t, key_id(t, TABLE_HOLDER, key_hash(s->holders[i])), s->files);
	const NsTotals totals = {NS_INIT(totals), .files = s->files, .bytes = s->files * FILE_BYTES,
				 .staged_bytes = s->files * FILE_BYTES, .metadata_bytes = s->added_bytes};
	txn_put(t, key_table(t, TABLE_TOTALS), &totals.base);
}

static void finish(struct seeder *s, int dir_fd, struct slice label)
{
	CLEANUP(store_free) struct store *store = NULL;
	CLEANUP(store_view_free) struct store_view *view = NULL;
	char name[DATABASE_NAME_BYTES];
	struct err err = {0};

	exit_on_error(store_new(s->base, &store), NULL);
	s->txn.kv = store_kv(store);
	s->txn.view = kv_now(s->txn.kv);
	exit_on_error(txn_run(&s->txn, add_directory), NULL);
	txn_done(&s->txn);
	exit_on_error(kv_commit(s->txn.kv), NULL);
	exit_on_error(store_view_new(store, &view), NULL);
	exit_on_error(store_checkpoint(view, dir_fd, label, name, &err), &err);
}

int main(int argc, char **argv)
{
	record_fn *const tables[] = {blob_record, entry_record, extents_record, inode_record};
	struct seeder s = {.rng = rng_seeded(1),
			   .holders = {ns_text("cache-node-0001"), ns_text("cache-node-0002")}};
	int dir_fd = argc == 5 ? open(argv[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
	uint8_t label[LABEL_BYTES];
	struct err err = {0};

	if (dir_fd < 0 || number_parse(argv[4], UINT32_MAX, &s.files) != 0 || s.files % WRITERS) {
		(void)fputs("usage: larder-seed SNAPSHOTS_DIR STORE NAMESPACE_ID FILES (a multiple of 32)\n",
			    stderr);
		return 2;
	}
	s.txn.dataset = strtoull(argv[3], NULL, 10);
	s.began_ns = clock_wall_ns() - (int64_t)(s.files + 1) * FILE_NS;
	s.directory = (uint64_t)s.began_ns / 1000;
	s.first_inode = s.directory + 1;
	exit_on_error(db_open(dir_fd, argv[2], false, label, sizeof label, &s.base, &err), &err);
	s.totals = db_totals(s.base);
	uint64_t bytes_before = s.totals.bytes;
	for (size_t i = 0; i < LENGTH(tables); i++)
		for (uint64_t first = 0; first < s.files; first += BATCH_RECORDS)
			add_batch(&s, tables[i], first);
	s.added_bytes = s.totals.bytes - bytes_before;
	finish(&s, dir_fd, (struct slice){label, sizeof label});
	(void)db_unref(s.base);
	return 0;
}
