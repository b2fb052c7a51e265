/*
 * tls - connections on which both sides have proved who they are: TLS 1.3, certificates of one authority, names as in name.h.
 * The only module that knows OpenSSL's TLS.
 *
 * An identity is what a process shows and whom it trusts: the files tls.crt (its certificate, then those between it and
 * the authority), tls.key and ca.crt (one authority, or two while they change) of one folder, as a Kubernetes secret has
 * them. When they change, tls_refresh() takes all three or none; connections that are there go on.
 *
 * A connection never blocks. Its calls answer -EAGAIN and tls_events() says what to poll for. Errors are one sentence about
 * the other side, without its address, which the caller knows. In TLS 1.3 a client has finished before the server has
 * judged it: that it was refused it hears from tls_read().
 *
 * Threads: an identity may be used by all at once, a connection by one at a time. The process must ignore SIGPIPE.
 */
#ifndef COMMON_TLS_TLS_H
#define COMMON_TLS_TLS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/name.h"
#include "common/tls/revoked.h"

#define TLS_FILE_MAX (1u << 16) /* bytes of each file of an identity */

struct tls;

/* Reads the identity in the folder @dir_fd, which is duplicated. 0 and hands *ret to the caller; with words: -EINVAL (a file is
 * not what it should be, or they do not fit each other), -EACCES (the certificate has expired, or is of another
 * authority), -ENOMEM, or an error of reading. */
MUST_CHECK int tls_new(int dir_fd, struct tls **ret, struct err *err);

/* The same of the folder at @path, which the words name. */
MUST_CHECK int tls_open(const char *path, struct tls **ret, struct err *err);

/* Frees @t (NULL is fine), returns NULL. Its connections may live on. */
struct tls *tls_free(struct tls *t);
DEFINE_CLEANUP(struct tls *, tls_free)

/* Reads the files again. 1: new connections use what they hold now; 0: nothing has changed; or an error as of tls_new(),
 * -EINVAL also for another name, and the old identity stays: files that are replaced one after the other do not fit each
 * other for a moment. */
MUST_CHECK int tls_refresh(struct tls *t, struct err *err);

/* Who this process is, from and until when its certificate holds (seconds since 1970). */
struct tls_name tls_self(struct tls *t);
int64_t tls_begin_s(struct tls *t);
int64_t tls_expiry_s(struct tls *t);

/* An identity as PEM, for a library that has a TLS of its own. */
struct tls_pem {
	char *certificates; /* the own one, then those between it and the authority */
	char *key, *authorities;
	uint64_t turn; /* as tls_turn() told it then */
};

/* The identity as it is now. 0 and hands *ret to the caller, who ends it with tls_pem_done(); -ENOMEM. */
MUST_CHECK int tls_pem_get(struct tls *t, struct tls_pem *ret);

/* Frees what @p points to; nothing of the key stays in memory. */
void tls_pem_done(struct tls_pem *p);

/* Until when the first certificate in the @len bytes of @pem holds (seconds since 1970); 0: there is none, or no memory. */
int64_t tls_pem_expiry_s(const char *pem, size_t len);

/* Rises when tls_refresh() takes new files, or others are revoked: what was made of the identity before is out of date. */
uint64_t tls_turn(struct tls *t);

/* From now on these @holders ("ROLE/NAME"), and no others, count as revoked. Links, calls and vouchers look at that; a bare
 * connection does not. 0; -ENOMEM, and nothing has changed. */
MUST_CHECK int tls_revoke(struct tls *t, char *const *holders, size_t count);

/* Those who are revoked now; the caller's, until revoked_unref(). */
struct revoked *tls_revoked(struct tls *t);
bool tls_is_revoked(struct tls *t, const struct tls_name *who);

/* ---- connections ---- */

struct tls_conn;

/* Whom to speak with. Others are refused in the handshake; a peer's domain must always be the own one. */
struct tls_wanted {
	unsigned roles;   /* of enum tls_role */
	const char *name; /* NULL: any; borrowed until the handshake has ended */
};

/* Makes a connection over the connected socket @fd, which must not block. 0 and takes @fd; or -ENOMEM. */
MUST_CHECK int tls_connect(struct tls *t, int fd, const struct tls_wanted *wanted, struct tls_conn **ret);
MUST_CHECK int tls_accept(struct tls *t, int fd, const struct tls_wanted *wanted, struct tls_conn **ret);

/* Before the handshake of a connection on which the server sends much: spends memory to save CPU time. */
void tls_tune_for_bulk(struct tls_conn *c);

/* Says farewell if that can be done at once, closes the socket, frees @c (NULL is fine); returns NULL. */
struct tls_conn *tls_conn_free(struct tls_conn *c);
DEFINE_CLEANUP(struct tls_conn *, tls_conn_free)

/* Goes on with the handshake. 0: it is done; -EAGAIN; with words: -EACCES (one side refuses the other), -EPROTO (that is no TLS
 * 1.3), -ECONNRESET, or an error of the socket. The caller bounds how long it may take. */
MUST_CHECK int tls_handshake(struct tls_conn *c, struct err *err);

/* After the handshake. Bytes read or written, at least 1 (@len too); 0: the other side has ended (read only); -EAGAIN; or as
 * above. After an error nothing more can be done with @c. */
MUST_CHECK ssize_t tls_read(struct tls_conn *c, void *buf, size_t len, struct err *err);
MUST_CHECK ssize_t tls_write(struct tls_conn *c, const void *buf, size_t len, struct err *err);

/* Whether bytes were taken from the socket that tls_read() has not given yet: polling does not tell of those. */
bool tls_holds_more(const struct tls_conn *c);

/* What the last -EAGAIN waits for: POLLIN or POLLOUT. */
short tls_events(const struct tls_conn *c);

/* After the handshake: who the other side is, and until when (seconds since 1970) it has proved that. */
const struct tls_name *tls_peer(const struct tls_conn *c);
int64_t tls_peer_expiry_s(const struct tls_conn *c);

/* The socket, for polling. */
int tls_fd(const struct tls_conn *c);

#endif
