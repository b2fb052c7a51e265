#include "csi-driver/csi/ledger.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/kube/kube.h"
#include "common/kube/json.h"

#define FORMAT   UINT64_C(1)
#define FILE_MAX (64u << 10)

static void name_of(const struct record *r, char out[HASH256_HEX])
{
	const uint8_t kind = (uint8_t)r->kind;
	const struct hash256 hash =
		hash256_of_parts((const struct hash_part[]){{&kind, 1}, {r->path, strlen(r->path)}}, 2);

	hash256_hex(&hash, out);
}

struct record *ledger_find(const struct ledger *l, enum record_kind kind, const char *path)
{
	list_for_each (at, &l->records) {
		struct record *r = LIST_ENTRY(at, struct record, link);
		if (r->kind == kind && strcmp(r->path, path) == 0)
			return r;
	}
	return NULL;
}

int ledger_add(struct ledger *l, enum record_kind kind, const char *path, struct record **ret,
	       struct err *err)
{
	if (l->count == LEDGER_RECORDS_MAX)
		return err_set(err, -ENOSPC, "this node has reached its limit of %d volumes",
			       LEDGER_RECORDS_MAX);
	struct record *r = mem_calloc(1, sizeof *r);
	if (!r || !(r->path = mem_strdup(path))) {
		(void)mem_free(r);
		return err_set(err, -ENOMEM, "out of memory");
	}
	r->kind = kind;
	list_push_back(&l->records, &r->link);
	l->count++;
	*ret = r;
	return 0;
}

static void record_free(struct ledger *l, struct record *r)
{
	list_remove(&r->link);
	l->count--;
	(void)mem_free(r->path);
	(void)mem_free(r->limited);
	(void)mem_free(r);
}

void ledger_remove(struct ledger *l, struct record *r)
{
	char name[HASH256_HEX];

	name_of(r, name);
	(void)unlinkat(l->dir_fd, name, 0); /* it may never have been saved */
	record_free(l, r);
}

int ledger_save(const struct ledger *l, const struct record *r, struct err *err)
{
	char name[HASH256_HEX], id[2 * sizeof r->id + 1], terms[2 * sizeof r->terms + 1];

	name_of(r, name);
	hex_encode(r->id, sizeof r->id, id);
	hex_encode((const uint8_t *)&r->terms, sizeof r->terms, terms);
	CLEANUP(kube_json_free)
	cJSON *json = json_make(
		"{'larderVolume': $u, 'kind': $u, 'path': $s, 'volume': $s, 'dataset': $s, 'terms': $s,"
		" 'session': $s, 'id': $s, 'exclusive': $u, 'done': $u, 'tag': $s, 'version': $u}",
		FORMAT, (uint64_t)r->kind, r->path, r->volume, r->dataset, terms, r->session, id,
		(uint64_t)r->exclusive, (uint64_t)r->done, r->tag, r->version);
	char *text = json ? cJSON_PrintUnformatted(json) : NULL;
	int s = text ? fd_write_file(l->dir_fd, name, text, strlen(text), 0600) : -ENOMEM;
	cJSON_free(text);
	return s ? err_set(err, s, "the record of %.300s cannot be written: %s", r->path, err_text(s)) : 0;
}

/* ---- what a former driver left ---- */

static int take(struct ledger *l, const cJSON *json)
{
	uint64_t kind = json_number(json, "kind");
	struct record *r;

	if (json_number(json, "larderVolume") != FORMAT || kind > RECORD_SESSION ||
	    ledger_find(l, (enum record_kind)kind, json_text(json, "path")))
		return -EINVAL;
	int s = ledger_add(l, (enum record_kind)kind, json_text(json, "path"), &r, NULL);
	if (s)
		return s;
	(void)snprintf(r->volume, sizeof r->volume, "%s", json_text(json, "volume"));
	(void)snprintf(r->dataset, sizeof r->dataset, "%s", json_text(json, "dataset"));
	(void)snprintf(r->session, sizeof r->session, "%s", json_text(json, "session"));
	r->exclusive = json_number(json, "exclusive");
	r->done = json_number(json, "done");
	(void)snprintf(r->tag, sizeof r->tag, "%s", json_text(json, "tag"));
	r->version = json_number(json, "version");
	s = hex_decode(json_text(json, "id"), r->id, sizeof r->id);
	if (!s)
		s = hex_decode(json_text(json, "terms"), (uint8_t *)&r->terms, sizeof r->terms);
	if (s)
		record_free(l, r);
	return s;
}

static int load(struct ledger *l, const char *name)
{
	CLEANUP(free_str) char *text = NULL;
	size_t len = 0;
	int r = fd_read_file(l->dir_fd, name, FILE_MAX, &text, &len);
	CLEANUP(kube_json_free) cJSON *json = r ? NULL : cJSON_ParseWithLength(text, len);

	r = r ? r : take(l, json);
	if (r == -EINVAL)
		log_write(LOG_WARN, "ignoring a file that is not a volume record of this version",
			  LOG_STR("file", name), NULL);
	return r == -EINVAL ? 0 : r;
}

int ledger_init(struct ledger *l, const char *path, struct err *err)
{
	*l = (struct ledger){.dir_fd = -1};
	list_init(&l->records);
	(void)mkdir(path, 0700); /* open() tells */
	l->dir_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (l->dir_fd >= 0 && flock(l->dir_fd, LOCK_EX | LOCK_NB) < 0)
		return err_set(err, -EBUSY, "%s is used by another larder-csi", path);
	DIR *dir = l->dir_fd < 0 ? NULL : opendir(path);
	int r = 0;
	if (!dir)
		return err_set(err, -errno, "%s: %s", path, err_text(errno));
	for (const struct dirent *e; !r && (e = readdir(dir));)
		if (strlen(e->d_name) == HASH256_HEX - 1) /* others were being written */
			r = load(l, e->d_name);
	(void)closedir(dir);
	return r ? err_set(err, r, "%s: %s", path, err_text(r)) : 0;
}

void ledger_done(struct ledger *l)
{
	list_for_each_safe (at, next, &l->records)
		record_free(l, LIST_ENTRY(at, struct record, link));
	l->dir_fd = fd_close(l->dir_fd);
}
