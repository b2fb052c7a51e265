/* The server's own state machine, as members and clients of the simulation use it: registers are datasets, their values specs. */
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "metadata/sim/machine.h"
#include "metadata/state/command.h"
#include "metadata/state/query.h"

static struct slice name_of(uint32_t key, char out[16])
{
	(void)snprintf(out, 16, "sim/%u", (unsigned)key);
	return (struct slice){out, strlen(out)};
}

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
