#include "cli/doctor/rdma_probe.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/fabric/fabric.h"

#define PROBE_BYTES   ((size_t)1 << 20)
#define PROBE_SECONDS 5
#define LOCKED_WANTED \
	((rlim_t)128 << 20) /* the buffers of a node with the least memory, and libfabric's queues */

struct probe {
	struct fabric_write write;
	struct err *err;
	int result; /* -EINPROGRESS at first */
};

static void on_written(struct fabric_write *w, const char *error)
{
	struct probe *p = (struct probe *)w;

	p->result = error ? err_set(p->err, -EIO, "%s", error) : 0;
}

static int write_and_wait(struct fabric *f, struct loop *loop, struct probe *p)
{
	int64_t deadline_ns = loop_now_ns(loop) + PROBE_SECONDS * NS_PER_S;

	int r = fabric_add_peer(f, fabric_own_address(f), &p->write.peer, p->err);
	if (r)
		return r;
	fabric_write(f, &p->write);
	while (p->result == -EINPROGRESS && loop_now_ns(loop) < deadline_ns &&
	       loop_turn(loop, deadline_ns) == 0)
		;
	return p->result != -EINPROGRESS
		       ? p->result
		       : err_set(p->err, -ETIMEDOUT, "an RDMA write did not complete within %d s",
				 PROBE_SECONDS);
}

static int write_to_self(const struct fabric_devices *devices, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_calloc(2, PROBE_BYTES);
	CLEANUP(loop_free) struct loop *loop = NULL;
	struct fabric_region source = {0}, target = {0};
	struct probe p = {.err = err, .result = -EINPROGRESS};
	struct fabric *f = NULL;
	uint8_t *bytes = memory;

	if (!bytes || loop_new(NULL, &loop) != 0)
		return err_set(err, -EIO, "out of memory");
	memset(bytes, 1, PROBE_BYTES);
	int r = fabric_open(devices, 0, loop, &f, err);
	if (!r)
		r = fabric_register(f, bytes, PROBE_BYTES, FABRIC_SOURCE, &source, err);
	if (!r)
		r = fabric_register(f, bytes + PROBE_BYTES, PROBE_BYTES, FABRIC_TARGET, &target, err);
	p.write = (struct fabric_write){.source = &source,
					.bytes = bytes,
					.len = PROBE_BYTES,
					.target = target.target,
					.done = on_written};
	if (!r)
		r = write_and_wait(f, loop, &p);
	if (!r && memcmp(bytes, bytes + PROBE_BYTES, PROBE_BYTES) != 0)
		r = err_set(err, -EIO, "an RDMA write delivered wrong bytes");
	fabric_unregister(&source);
	fabric_unregister(&target);
	(void)fabric_close(f);
	return r ? -EIO : 0;
}

int rdma_probe(struct err *ret)
{
	struct fabric_devices devices = {0};
	struct rlimit locked = {0};

	/* Loading libfabric takes half a second. NOLINTNEXTLINE(concurrency-mt-unsafe): there are no threads */
	if (!getenv("FI_PROVIDER") && access("/dev/infiniband", F_OK) != 0)
		return err_set(ret, -ENODEV, "no device in /dev/infiniband");
	fabric_prepare_process();
	if (fabric_devices_find(&(struct fabric_preference){0}, &devices, ret) != 0)
		return -ENODEV;
	bool pins = strncmp(devices.provider, "verbs", 5) == 0 || strncmp(devices.provider, "efa", 3) == 0;
	int r = write_to_self(&devices, ret);
	if (!r && pins && getrlimit(RLIMIT_MEMLOCK, &locked) == 0 && locked.rlim_cur < LOCKED_WANTED)
		r = err_set(ret, -ENOMEM, "ulimit -l is only %llu KiB; %s",
			    (unsigned long long)locked.rlim_cur >> 10, devices.description);
	else if (!r)
		(void)snprintf(ret->text, sizeof ret->text, "%s", devices.description);
	fabric_devices_done(&devices);
	return r;
}
