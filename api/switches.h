/*
 * switches - the fast features that --without=LIST switches off, for kernels and containers that have trouble with one. The
 * node, larder up and larder doctor read this table.
 *
 * X(id, name, what is lost without it)
 */
#ifndef API_SWITCHES_H
#define API_SWITCHES_H

#define SWITCHES(X)                                                                                     \
	X(PASSTHROUGH, "passthrough", "cached files are read through the daemon, which is much slower") \
	X(NO_OPEN, "no-open", "every open of a small file is a request to the daemon")                  \
	X(RESEND, "resend", "a request that a crashing worker had partly read hangs until unmount")     \
	X(READDIRPLUS, "readdirplus", "the first ls -l of a directory needs one request per entry")     \
	X(IO_URING, "io_uring", "cache writes use blocking threads")                                    \
	X(HUGE, "huge", "the DRAM tier and buffers need more TLB entries")                              \
	X(NOTIFY_STORE, "notify-store",                                                                 \
	  "a file mapped before it was fully cached faults each unread page through the daemon")        \
	X(HEDGING, "hedging", "slow responses from a store are not hedged with a second request")       \
	X(DIRECT_MMAP, "direct-mmap",                                                                   \
	  "appends to a file that is open read-write can be split between nodes")                       \
	X(EXPIRE_ONLY, "expire-only",                                                                   \
	  "getcwd fails in a directory renamed elsewhere until its new name is used")                   \
	X(NO_FLUSH, "no-flush", "closing a file that was only read is a request to the daemon")         \
	X(TMPFILE, "tmpfile", "O_TMPFILE fails with EOPNOTSUPP")                                        \
	X(IDMAP, "idmap", "pods in user namespaces cannot use the mount")                               \
	X(DELEGATION, "delegation", "creating a small file waits for the masters twice")

/* Names as the elements of an array. */
#define SWITCH_NAME(id, name, cost) name,

/* All names, each with a blank before it. */
#define SWITCH_WORD(id, name, cost) " " name
#define SWITCH_WORDS                SWITCHES(SWITCH_WORD)

#endif
