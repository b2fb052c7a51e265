#include "common/base/base64.h"

#include <errno.h>
#include <limits.h>
#include <openssl/evp.h>
#include <stdint.h>
#include <string.h>

#include "common/base/mem.h"

char *base64_encode(const void *bytes, size_t len, bool url)
{
	char *out = mem_alloc(len / 3 * 4 + 5);

	if (!out)
		return NULL;
	(void)EVP_EncodeBlock((uint8_t *)out, bytes, (int)len);
	for (char *p = out; url && (p = strpbrk(p, "+/="));)
		*p = (char)(*p == '+' ? '-' : *p == '/' ? '_' : '\0');
	return out;
}

int base64_decode(const char *text, char *out, size_t *ret_len)
{
	size_t len = strlen(text);
	int first = 0, rest = 0;

	if (len > INT_MAX || strchr(text, '-')) /* OpenSSL would stop there, as at the end of a PEM block */
		return -EINVAL;
	EVP_ENCODE_CTX *ctx = EVP_ENCODE_CTX_new();
	if (!ctx)
		return -ENOMEM;
	EVP_DecodeInit(ctx);
	bool is_valid = EVP_DecodeUpdate(ctx, (uint8_t *)out, &first, (const uint8_t *)text, (int)len) >= 0 &&
			EVP_DecodeFinal(ctx, (uint8_t *)out + first, &rest) == 1;
	EVP_ENCODE_CTX_free(ctx);
	*ret_len = (size_t)first + (size_t)rest;
	out[*ret_len] = '\0'; /* OpenSSL decodes the padding too */
	return is_valid ? 0 : -EINVAL;
}
