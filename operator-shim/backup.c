#include "operator-shim/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "api/dataset_fields.h"
#include "api/volume.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/dataset.h"
#include "common/master/backup_file.h"
#include "common/master/certify.h"
#include "common/message.h"
#include "common/source/write.h"
#include "operator-shim/cluster/reflector.h"

#define WAIT_NS        (60 * NS_PER_S)
#define NAME_MAX_BYTES 80
#define SUFFIX         ".backup"

/* ---- fetching ---- */

static int open_identity(const struct operator_config *c, struct tls **ret, struct err *err)
{
	CLEANUP(fd_close) int fd = open(c->identity, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const struct certify_config certify = {.masters = c->masters,
					       .desks = c->desks,
					       .token = c->token,
					       .dir_fd = fd,
					       .authorities = c->authorities,
					       .by_token = true};

	if (fd < 0)
		return err_set(err, -errno, "--identity %s: %s", c->identity, err_text(errno));
	int r = c->token && c->desks ? certify_first(&certify, WAIT_NS, err) : 0;
	return r ? r : tls_open(c->identity, ret, err);
}

/* Fills the file @fd from the first master that gives a whole backup. */
static int fetch(const struct operator_config *c, int fd, uint64_t *ret_cluster, uint64_t *ret_bytes,
		 struct err *err)
{
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	CLEANUP(tls_free) struct tls *tls = NULL;
	CLEANUP(masters_free) struct masters *masters = NULL;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	int r = open_identity(c, &tls, err);
	if (!r)
		r = masters_new(&(struct masters_config){.addresses = c->masters, .tls = tls}, &masters, err);
	if (!r)
		r = masters_ask(masters, "Group", &q.base, &larder__v1__group_reply__descriptor, WAIT_NS,
				&reply, err);
	if (r)
		return r;
	const Larder__V1__GroupReply *group = (const void *)reply;
	*ret_cluster = group->cluster;
	r = -ERR_UNREACHABLE;
	for (size_t i = 0; r && i < group->n_members; i++) {
		if (ftruncate(fd, 0) != 0 || lseek(fd, 0, SEEK_SET) != 0)
			return err_set(err, -errno, "/tmp: %s", err_text(errno));
		r = backup_file_fetch(group->members[i]->address, tls, fd, ret_bytes, err);
	}
	return r ? r : backup_file_check(fd, err);
}

static int keep_if_ours(void *list, cJSON *object)
{
	bool is_ours = json_is(object, "spec.csi.driver", VOLUME_DRIVER) ||
		       strcmp(resource_annotation(object, "volume.kubernetes.io/storage-provisioner"),
			      VOLUME_DRIVER) == 0;

	return !is_ours || json_put(list, NULL, cJSON_Duplicate(object, true)) ? 0 : -ENOMEM;
}

/* Hands the caller one list of Larder's volumes and claims. */
static int list_claims(const struct operator_config *c, cJSON **ret, struct err *err)
{
	static const enum kind kinds[] = {KIND_VOLUME, KIND_ANY_CLAIM};
	CLEANUP(kube_json_free) cJSON *objects = cJSON_CreateArray();
	CLEANUP(kube_free) struct kube *kube = NULL;
	char version[32];
	int r = kube_new(&c->kubernetes, &kube, err);

	for (size_t i = 0; !r && i < LENGTH(kinds); i++)
		r = reflector_list(kube, &(struct key){.kind = kinds[i]}, false, keep_if_ours, objects,
				   version, err);
	if (!r)
		*ret = TAKE(objects);
	return r;
}

/* ---- retention ---- */

/* The backups of one cluster. Masters that lost their state are another cluster, so their backups never displace the good ones. */
struct listing {
	const char *newest; /* the name of the one just stored */
	size_t prefix_len;  /* of the part of it that names the cluster */
	char (*names)[NAME_MAX_BYTES];
	size_t count;
	sem_t done;
	int status;
	struct err *err;
};

static int add_entries(void *ctx, const struct source_entry *entries, size_t count)
{
	struct listing *l = ctx;
	size_t len = strlen(l->newest);

	for (const struct source_entry *e = entries; e < entries + count; e++) {
		if (e->type != SOURCE_TYPE_FILE || e->key_len != len ||
		    memcmp(e->key, l->newest, l->prefix_len) != 0 ||
		    memcmp(e->key + len - strlen(SUFFIX), SUFFIX, strlen(SUFFIX)) != 0)
			continue;
		void *more = mem_resize(l->names, l->count + 1, sizeof *l->names);
		if (!more)
			return -ENOMEM;
		l->names = more;
		(void)snprintf(l->names[l->count++], NAME_MAX_BYTES, "%.*s", (int)len, e->key);
	}
	return 0;
}

static void end_listing(void *ctx, int status, const struct err *err)
{
	struct listing *l = ctx;

	l->status = status ? err_set(l->err, status, "%s", err_words(err, status)) : 0;
	(void)sem_post(&l->done);
}

static int newest_first(const void *a, const void *b)
{
	return strcmp(b, a);
}

static int delete_old(const struct source_writer *w, const char *newest, uint64_t keep, struct err *err)
{
	struct listing l = {
		.newest = newest, .prefix_len = (size_t)(strrchr(newest, '-') - newest), .err = err};
	const struct source_list_request q = {
		.prefix = "", .shallow = true, .entries = add_entries, .done = end_listing, .ctx = &l};
	struct source_op *op;

	(void)sem_init(&l.done, 0, 0);
	int r = source_list(w->source, &q, &op);
	while (!r && sem_wait(&l.done) != 0)
		;
	r = r ? r : l.status;
	if (l.count)
		qsort(l.names, l.count, sizeof *l.names, newest_first);
	for (size_t i = 0, seen = 0; !r && i < l.count; i++) {
		if (i && strcmp(l.names[i], l.names[i - 1]) == 0) /* a listing may repeat an entry */
			continue;
		if (++seen > keep && strcmp(l.names[i], newest) != 0)
			r = source_delete(w, l.names[i], NULL, err);
	}
	(void)mem_free(l.names);
	(void)sem_destroy(&l.done);
	return r ? err_wrap(err, r, "the backup is stored, but old ones could not be deleted") : 0;
}

/* ---- storing ---- */

static int read_body(void *fd, void *buffer, size_t len, uint64_t offset)
{
	return fd_pread_full(*(const int *)fd, buffer, len, offset);
}

static int open_store(struct source_loop *loop, const char *json, struct source **ret, struct err *err)
{
	CLEANUP(free_str)
	char *text = mem_printf(
		"{spec: {sources: [%s]}, kind: Dataset, metadata: {name: backup}, apiVersion: " DATASET_API_VERSION
		"}",
		json);
	CLEANUP(dataset_file_free) struct dataset_file *parsed = NULL;
	struct source_config config;

	int r = text ? dataset_file_parse("--backup", text, strlen(text), &parsed, err) : -ENOMEM;
	if (r)
		return r;
	dataset_source_config(&parsed->datasets[0]->sources[0], NULL, NULL, &config);
	config.label = "the store for backups";
	config.write_scope = true;
	return source_new(loop, &config, ret, err);
}

static void name_backup(uint64_t cluster, char out[NAME_MAX_BYTES])
{
	time_t now = time(NULL);
	struct tm tm = {0};
	char when[24];

	(void)gmtime_r(&now, &tm);
	(void)strftime(when, sizeof when, "%Y%m%dT%H%M%SZ", &tm);
	(void)snprintf(out, NAME_MAX_BYTES, "larder-%016" PRIx64 "-%s" SUFFIX, cluster, when);
}

int backup_run(const struct operator_config *c, const char *source, uint64_t keep, struct err *err)
{
	char path[] = "/tmp/larder-backup-XXXXXX", name[NAME_MAX_BYTES];
	CLEANUP(fd_close) int fd = mkostemp(path, O_CLOEXEC);
	CLEANUP(source_loop_free) struct source_loop *loop = NULL;
	CLEANUP(source_free) struct source *store = NULL;
	struct source_body body = {.read = read_body, .ctx = &fd};
	struct source_object stored;
	CLEANUP(kube_json_free) cJSON *claims = NULL;
	struct err why = {0};
	uint64_t cluster = 0;

	if (fd < 0 || unlink(path) != 0)
		return err_set(err, -errno, "/tmp: %s", err_text(errno));
	int r = source_loop_new("backup", &loop);
	if (!r)
		r = open_store(loop, source, &store, err);
	if (!r)
		r = fetch(c, fd, &cluster, &body.size, err);
	int list_error = !r && c->kubernetes.server ? list_claims(c, &claims, &why) : 0;
	if (claims) {
		r = backup_file_add_claims(fd, claims, claims, err);
		body.size = (uint64_t)lseek(fd, 0, SEEK_END);
	}
	if (r)
		return r;
	const struct source_writer writer = {.source = store};
	name_backup(cluster, name);
	r = source_put(&writer, name, &body, NULL, NULL, &stored, err);
	if (r)
		return r;
	log_write(LOG_INFO, "stored a backup", LOG_STR("name", &name[0]), LOG_INT("bytes", body.size), NULL);
	if (list_error) /* the older backups have the claims, so they stay */
		return err_set(err, list_error, "%s is stored, but without claims: %s", name,
			       err_words(&why, list_error));
	return delete_old(&writer, name, keep, err);
}
