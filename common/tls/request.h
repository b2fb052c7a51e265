/*
 * request - what who wants a certificate sends to an authority: PKCS#10 (RFC 2986), which carries a key and proves that the sender
 * has it. It names nobody: the authority decides who the sender is.
 */
#ifndef COMMON_TLS_REQUEST_H
#define COMMON_TLS_REQUEST_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/authority.h"

/* Makes a request with the key in tls.key of the folder @dir_fd, in DER; where there is no such file, a key (P-256) is made first.
 * The key stays when the certificate is renewed, so that the two fit whenever a process dies. 0 with *ret owned by the caller
 * (mem_free()); with words: -EINVAL (tls.key holds something else), -ENOMEM, an error of the files. */
MUST_CHECK int tls_request_new(int dir_fd, uint8_t **ret, size_t *ret_len, struct err *err);

/* Puts the answer beside the key: @certificates into tls.crt, @authorities into ca.crt, both PEM. 0, or an error with words. */
MUST_CHECK int tls_request_done(int dir_fd, const char *certificates, const char *authorities,
				struct err *err);

/* Both, by who has the authority itself: makes the folder @dir_fd an identity of @w's holder. 0, or an error with words. */
MUST_CHECK int tls_request_here(const struct authority *a, int dir_fd, const struct authority_wish *w,
				struct err *err);

#endif
