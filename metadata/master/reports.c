#include "metadata/master/reports.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"

struct reports {
	struct kv *by_name; /* the turn (le64), then the report */
	uint64_t turn;
};

int reports_new(struct reports **ret)
{
	struct reports *r = mem_calloc(1, sizeof *r);

	if (!r || kv_new(&r->by_name) != 0) {
		(void)mem_free(r);
		return -ENOMEM;
	}
	*ret = r;
	return 0;
}

struct reports *reports_free(struct reports *r)
{
	if (r)
		(void)kv_free(r->by_name);
	return mem_free(r);
}

int reports_hear(struct reports *r, struct slice name, struct slice report)
{
	if (report.len > REPORT_BYTES_MAX)
		return -EFBIG;
	CLEANUP(mem_free) void *value = mem_alloc(8 + report.len);
	if (!value)
		return -ENOMEM;
	put_le64(value, r->turn + 1);
	memcpy((uint8_t *)value + 8, report.p, report.len);
	int s = kv_put(r->by_name, name, (struct slice){value, 8 + report.len});
	if (!s)
		s = kv_bytes(kv_now(r->by_name)) > REPORTS_BYTES_MAX ? -ENOSPC : kv_commit(r->by_name);
	if (s)
		kv_abort(r->by_name);
	r->turn += !s;
	return s;
}

int reports_forget(struct reports *r, struct slice name)
{
	int s = kv_delete(r->by_name, name);

	if (!s)
		s = kv_commit(r->by_name);
	if (s)
		kv_abort(r->by_name);
	return s;
}

uint64_t reports_turn(const struct reports *r)
{
	return r->turn;
}

bool reports_next(const struct reports *r, struct slice after, uint64_t turn, struct kv_record *ret)
{
	for (ret->key = after; turn < r->turn && kv_next(kv_now(r->by_name), ret->key, true, ret) == 0;) {
		if (get_le64(ret->value.p) <= turn)
			continue;
		ret->value = (struct slice){(const uint8_t *)ret->value.p + 8, ret->value.len - 8};
		return true;
	}
	return false;
}
