/*
 * CRC32C. The instruction has a latency of three cycles and a throughput of one, so three independent streams keep it
 * busy; their results are joined by multiplying with x^n mod P (table of shifts for the fixed stream length), the way of
 * Gopal et al., "Fast CRC Computation for iSCSI Polynomial Using CRC32 Instruction", Intel 2011.
 *
 * Processors that multiply four pairs of polynomials at once are faster still: 256 bytes at a time are folded onto the next 256,
 * and the instruction sums up what is left, after Gopal et al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ
 * Instruction", Intel 2009.
 */
#include "common/base/hash.h"

#include <pthread.h>
#include <string.h>

#if defined(__x86_64__)
#include <immintrin.h>
#define CRC_TARGET __attribute__((target("sse4.2")))
#define CRC_WORD   __builtin_ia32_crc32di
#define CRC_BYTE   __builtin_ia32_crc32qi
#elif defined(__aarch64__)
#include <sys/auxv.h>
#ifdef __clang__
#define CRC_TARGET          __attribute__((target("crc")))
#define CRC_WORD(crc, word) __builtin_arm_crc32cd((uint32_t)(crc), word)
#define CRC_BYTE            __builtin_arm_crc32cb
#else
#include <arm_acle.h>
#define CRC_TARGET          __attribute__((target("+crc")))
#define CRC_WORD(crc, word) __crc32cd((uint32_t)(crc), word)
#define CRC_BYTE            __crc32cb
#endif
#endif

#define POLY 0x82f63b78u /* reflected */
#define STREAM \
	1360u /* bytes of each of the three streams of a round; pages and TLS records leave almost no rest */
#define FOLDED 256u /* bytes that are folded at once, in four registers */

static uint32_t byte_table[256];
static uint32_t shift_table[4][256]; /* advances a CRC over STREAM zero bytes */
static enum crc32c_way best;         /* that the processor can */
static pthread_once_t once = PTHREAD_ONCE_INIT;

static uint32_t step_byte(uint32_t crc, uint8_t b)
{
	return byte_table[(crc ^ b) & 255] ^ crc >> 8;
}

#if defined(__x86_64__)
static uint64_t fold_factors[2]; /* move 8 bytes, the first and the second of 16, forward by FOLDED */

/* x^@n mod P, as a factor of PCLMULQDQ: a product of two reflected polynomials is one bit short. */
static uint64_t power(unsigned n)
{
	uint32_t c = 1u << 31;
	while (n--)
		c = c & 1 ? c >> 1 ^ POLY : c >> 1;
	return (uint64_t)c << 1;
}
#endif

static void tables_init(void)
{
	for (uint32_t i = 0; i < 256; i++) {
		uint32_t c = i;
		for (int k = 0; k < 8; k++)
			c = c & 1 ? c >> 1 ^ POLY : c >> 1;
		byte_table[i] = c;
	}
	/* The shift is linear: apply it to each single bit, then combine. */
	uint32_t bit[32];
	for (uint32_t i = 0; i < 32; i++) {
		uint32_t c = 1u << i;
		for (uint32_t k = 0; k < STREAM; k++)
			c = step_byte(c, 0);
		bit[i] = c;
	}
	for (uint32_t t = 0; t < 4; t++)
		for (uint32_t i = 0; i < 256; i++) {
			uint32_t c = 0;
			for (uint32_t k = 0; k < 8; k++)
				if (i >> k & 1)
					c ^= bit[8 * t + k];
			shift_table[t][i] = c;
		}
#if defined(__x86_64__)
	fold_factors[0] = power(8 * FOLDED + 32);
	fold_factors[1] = power(8 * FOLDED - 32);
#endif
	best = CRC32C_FOLDING;
	while (!crc32c_can(best))
		best--;
}

static uint32_t crc_portable(uint32_t crc, const uint8_t *p, size_t len)
{
	while (len--)
		crc = step_byte(crc, *p++);
	return crc;
}

#ifdef CRC_TARGET
static uint32_t shift_stream(uint32_t crc)
{
	return shift_table[0][crc & 255] ^ shift_table[1][crc >> 8 & 255] ^ shift_table[2][crc >> 16 & 255] ^
	       shift_table[3][crc >> 24];
}

static uint64_t load64(const uint8_t *p)
{
	uint64_t v;
	memcpy(&v, p, sizeof v);
	return v;
}

CRC_TARGET static uint32_t crc_streams(uint32_t crc, const uint8_t *p, size_t len)
{
	uint64_t a = crc;

	for (; len >= 3u * STREAM; len -= 3u * STREAM, p += 3u * STREAM) {
		uint64_t b = 0, c = 0;
		/* Three streams within a page defeat the hardware prefetcher. */
		const uint8_t *next = len >= 6u * STREAM ? p + 3u * STREAM : p;
		for (size_t i = 0; i < STREAM; i += 8) {
			__builtin_prefetch(next + 3 * i);
			a = CRC_WORD(a, load64(p + i));
			b = CRC_WORD(b, load64(p + STREAM + i));
			c = CRC_WORD(c, load64(p + 2u * STREAM + i));
		}
		a = shift_stream((uint32_t)a) ^ (uint32_t)b;
		a = shift_stream((uint32_t)a) ^ (uint32_t)c;
	}
	for (; len >= 8; len -= 8, p += 8)
		a = CRC_WORD(a, load64(p));
	for (; len; len--)
		a = CRC_BYTE((uint32_t)a, *p++);
	return (uint32_t)a;
}
#endif

#if defined(__x86_64__)
#define FOLDING __attribute__((target("avx512f,vpclmulqdq,sse4.2")))

FOLDING static __m512i fold(__m512i x, __m512i factors, const uint8_t *next)
{
	__m512i low = _mm512_clmulepi64_epi128(x, factors, 0x00);
	__m512i high = _mm512_clmulepi64_epi128(x, factors, 0x11);
	return _mm512_xor_si512(_mm512_xor_si512(low, high), _mm512_loadu_si512(next));
}

/* At least FOLDED bytes. */
FOLDING static uint32_t crc_folding(uint32_t crc, const uint8_t *p, size_t len)
{
	const __m512i f = _mm512_set4_epi64((int64_t)fold_factors[1], (int64_t)fold_factors[0],
					    (int64_t)fold_factors[1], (int64_t)fold_factors[0]);
	__m512i a =
		_mm512_xor_si512(_mm512_loadu_si512(p), _mm512_zextsi128_si512(_mm_cvtsi32_si128((int)crc)));
	__m512i b = _mm512_loadu_si512(p + 64), c = _mm512_loadu_si512(p + 128),
		d = _mm512_loadu_si512(p + 192); /* by name: an array would lie in memory */
	uint8_t rest[FOLDED];

	for (p += FOLDED, len -= FOLDED; len >= FOLDED; p += FOLDED, len -= FOLDED) {
		a = fold(a, f, p);
		b = fold(b, f, p + 64);
		c = fold(c, f, p + 128);
		d = fold(d, f, p + 192);
	}
	_mm512_storeu_si512(rest, a);
	_mm512_storeu_si512(rest + 64, b);
	_mm512_storeu_si512(rest + 128, c);
	_mm512_storeu_si512(rest + 192, d);
	_mm256_zeroupper(); /* else what follows may be slow */
	return crc_streams(crc_streams(0, rest, sizeof rest), p, len);
}
#endif

bool crc32c_can(enum crc32c_way way)
{
#if defined(__x86_64__)
	if (way == CRC32C_FOLDING)
		return __builtin_cpu_supports("avx512f") && __builtin_cpu_supports("vpclmulqdq") &&
		       crc32c_can(CRC32C_STREAMS);
	if (way == CRC32C_STREAMS)
		return __builtin_cpu_supports("sse4.2");
#elif defined(__aarch64__)
	if (way == CRC32C_STREAMS)
		return getauxval(AT_HWCAP) & HWCAP_CRC32;
#endif
	return way == CRC32C_BYTES;
}

uint32_t crc32c_by(UNUSED enum crc32c_way way, uint32_t crc, const void *p, size_t len)
{
	(void)pthread_once(&once, tables_init); /* cannot fail with a static once */
#if defined(__x86_64__)
	if (way == CRC32C_FOLDING && len >= FOLDED)
		return ~crc_folding(~crc, p, len);
#endif
#ifdef CRC_TARGET
	if (way != CRC32C_BYTES)
		return ~crc_streams(~crc, p, len);
#endif
	return ~crc_portable(~crc, p, len);
}

uint32_t crc32c(uint32_t crc, const void *p, size_t len)
{
	(void)pthread_once(&once, tables_init);
	return crc32c_by(best, crc, p, len);
}
