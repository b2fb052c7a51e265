/*
 * fabric - one libfabric endpoint on an event loop: it writes into memory that other endpoints have registered, and lets them write
 * into its own. It cannot read remote memory, and none of its memory can be read remotely.
 *
 * Threads: an endpoint belongs to its loop, on which all calls and callbacks run.
 */
#ifndef COMMON_FABRIC_FABRIC_H
#define COMMON_FABRIC_FABRIC_H

#include <stdint.h>

#include "common/fabric/devices.h"
#include "common/frame/loop.h"

#define FABRIC_ADDRESS_MAX 64u

struct fabric;

/* How another process reaches an endpoint. */
struct fabric_address {
	char provider[FABRIC_PROVIDER_MAX + 1];
	uint8_t bytes[FABRIC_ADDRESS_MAX];
	uint8_t len;
};

/* What a writer needs to know of a registered buffer. */
struct fabric_target {
	uint64_t address, key;
};

/* A registered buffer. */
struct fabric_region {
	void *handle; /* NULL: it is not registered */
	struct fabric_target target;
};

/* One write. Its memory and its bytes stay until done(), or until fabric_withdraw() succeeds. */
struct fabric_write {
	void *provider_context[8]; /* private; libfabric knows the write by this address */
	uint64_t peer;             /* from fabric_add_peer() */
	const struct fabric_region *source;
	uint8_t *bytes;
	size_t len;
	struct fabric_target target;
	/* Once, never from inside fabric_write(). @error is NULL if the bytes are in the target. If the network fails, it may
	 * never come. */
	void (*done)(struct fabric_write *w, const char *error);
	/* Private from here. */
	struct list link;
	bool posted;
};

/* Opens an endpoint on device @index, modulo their number. @devices outlives it. 0 and hands *ret to the caller; -errno with a
 * message. */
MUST_CHECK int fabric_open(const struct fabric_devices *devices, size_t index, struct loop *loop,
			   struct fabric **ret, struct err *err);

/* Drops all writes without a callback and frees @f (NULL is fine); returns NULL. All its regions must be unregistered. */
struct fabric *fabric_close(struct fabric *f);
DEFINE_CLEANUP(struct fabric *, fabric_close)

/* Valid as long as @f. */
const struct fabric_address *fabric_own_address(const struct fabric *f);

/* Finds the number by which writes name the endpoint at @address. 0 or -errno with a message. */
MUST_CHECK int fabric_add_peer(struct fabric *f, const struct fabric_address *address, uint64_t *ret,
			       struct err *err);

enum fabric_access { FABRIC_SOURCE, FABRIC_TARGET };

/* Registers a buffer for writes from it, or for remote writes into it. 0 or -errno with a message. */
MUST_CHECK int fabric_register(struct fabric *f, uint8_t *bytes, size_t len, enum fabric_access access,
			       struct fabric_region *ret, struct err *err);

/* Revokes the key, if @region is registered. With a provider that runs in software, a write that has begun still goes on. */
void fabric_unregister(struct fabric_region *region);

/* Starts a write. */
void fabric_write(struct fabric *f, struct fabric_write *w);

/* Takes back a write that the provider has not accepted yet. False: done() is still due. */
MUST_CHECK bool fabric_withdraw(struct fabric_write *w);

/* Adds @change to the number of remote writes that are expected. While there are any, the provider is polled. */
void fabric_expect(struct fabric *f, int change);

#endif
