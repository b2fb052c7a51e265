/*
 * batch - moves many TLS records with one system call. A record holds 16 KiB, and writing each by itself makes a packet of each.
 */
#ifndef COMMON_TLS_BATCH_H
#define COMMON_TLS_BATCH_H

#include "common/tls/tls.h"

/* After the handshake: sets the size of the buffer in which a server collects the records that it writes, or a client those that it
 * reads. 0 frees most of it. Does nothing while the buffer holds bytes, or if memory is exhausted. */
void tls_set_batch(struct tls_conn *c, size_t bytes);

/* Sends the records that tls_write() has collected. 0; -EAGAIN until the socket is writable; or an error as from tls_write(). */
MUST_CHECK int tls_flush(struct tls_conn *c, struct err *err);

/* Whether tls_flush() has anything to send. */
bool tls_holds_unsent(const struct tls_conn *c);

#endif
