/* The server's own state machine, as members and clients of the simulation use it: registers are datasets, their values specs. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "metadata/sim/machine.h"
#include "metadata/state/command.h"
#include "metadata/state/query.h"

struct image {
	uint32_t refs;
	uint32_t len;
	uint8_t bytes[];
};

static struct slice name_of(uint32_t key, char out[16])
{
	(void)snprintf(out, 16, "sim/%u", (unsigned)key);
	return (struct slice){out, strlen(out)};
}

/* ---- entries ---- */

uint32_t machine_encode(const struct command *c, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX])
{
	size_t len = 0;
	int rc = command_encode(c, out, MACHINE_ENTRY_MAX, &len);

	CHECK(rc == 0);
	state_stamp(out, len, now_ns);
	return (uint32_t)len;
}

uint32_t machine_write(uint32_t key, uint64_t value, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX])
{
	char name[16];
	uint8_t spec[8];
	struct command c = {.kind = COMMAND_DATASET_PUT};

	put_le64(spec, value);
	c.dataset_put.dataset = name_of(key, name);
	c.dataset_put.keep_versions = 1;
	c.dataset_put.spec = (struct slice){spec, sizeof spec};
	return machine_encode(&c, now_ns, out);
}

uint32_t machine_trouble(uint32_t key, uint64_t what, int64_t now_ns, uint8_t out[MACHINE_ENTRY_MAX])
{
	char name[16];
	struct slice dataset = name_of(key, name), who = {"who", 3};
	uint64_t span_ns = UINT64_C(1000000000) * (1 + what / 2 % 4);
	struct command c = {.kind = COMMAND_LEASE_TAKE, .lease_take = {dataset, who, span_ns}};

	if (what % 2)
		c = (struct command){.kind = COMMAND_SCHEDULE_PUT,
				     .schedule_put = {dataset, who, JOB_SYNC, span_ns, 0, {NULL, 0}}};
	return machine_encode(&c, now_ns, out);
}

int machine_read(struct state *m, uint32_t key, uint64_t *ret)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	char name[16];
	struct record r = {.kind = RECORD_DATASET, .name = name_of(key, name)};
	int rc = state_view_new(m, &v);

	if (rc == 0)
		*ret = query_get(v, &r) ? get_le64(r.dataset.spec.p) : 0;
	return rc;
}

/* ---- images ---- */

struct image *image_ref(struct image *i)
{
	if (i)
		i->refs++;
	return i;
}

struct image *image_drop(struct image *i)
{
	if (i && --i->refs == 0)
		(void)mem_free(i);
	return NULL;
}

int image_take(struct state *m, struct image **ret)
{
	struct state_view *v = NULL;
	CLEANUP(state_saver_free) struct state_saver *saver = NULL;
	int rc = state_view_new(m, &v);

	if (rc == 0)
		rc = state_saver_new(v, &saver);
	if (rc != 0)
		return rc;
	CLEANUP(mem_free) void *bytes = mem_alloc(MACHINE_IMAGE_MAX);
	size_t len = bytes ? state_saver_read(saver, bytes, MACHINE_IMAGE_MAX) : 0;
	struct image *i = bytes ? mem_alloc(sizeof *i + len) : NULL;
	if (!i)
		return -ENOMEM;
	CHECK(len < MACHINE_IMAGE_MAX);
	i->refs = 1;
	i->len = (uint32_t)len;
	memcpy(i->bytes, bytes, len);
	*ret = i;
	return 0;
}

int image_load(const struct image *i, struct state **ret)
{
	CLEANUP(state_loader_free) struct state_loader *l = NULL;

	if (!i)
		return state_new(ret);
	int rc = state_loader_new(&l);
	if (rc == 0)
		rc = state_loader_write(l, i->bytes, i->len, NULL);
	return rc == 0 ? state_loader_end(l, ret, NULL) : rc;
}
