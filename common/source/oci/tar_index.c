#include "common/source/oci/tar_index.h"

#include <errno.h>
#include <inttypes.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/source/web/checksum.h"

enum { BLOCK = 512, EXTENSION_MAX = 64 << 10, TRAILER_MAX = 64 << 10 };

struct header {
	char name[100], mode[8], uid[8], gid[8], size[12], mtime[12], sum[8], type, target[100], magic[8];
	char user[32], group[32], major[8], minor[8], prefix[155], padding[12];
};
static_assert(sizeof(struct header) == BLOCK);

/* The content of a member is preceded by its header, and followed by padding up to the next block. */
enum part : uint8_t { HEADER, EXTENSION, CONTENT, PADDING, TRAILER };

struct tar_index {
	struct oci_layer *layer;
	enum part part;
	uint64_t start, position, end; /* of the part */
	struct header header;
	char extension[EXTENSION_MAX + 1];
	struct extended { /* what extensions have said about the next member */
		char name[OCI_PATH_MAX + 2], target[OCI_PATH_MAX + 2];
		uint64_t size;
		bool has_size;
	} next;
	struct checksum member, whole; /* the second ends at the first member that is skipped */
	size_t skipped, last_skipped;  /* how many were, and the index of the last one's entry */
	bool has_more;                 /* a byte other than zero follows that one */
	void *files;                   /* of tsearch(): struct named */
};

/* For hard links. */
struct named {
	const char *path;
	size_t index;
};

static int by_name(const void *first, const void *second)
{
	return strcmp(((const struct named *)first)->path, ((const struct named *)second)->path);
}

static void free_named(void *named)
{
	(void)mem_free(named);
}

struct tar_index *tar_index_new(struct oci_layer *layer)
{
	struct tar_index *t = mem_calloc(1, sizeof *t);

	if (!t)
		return NULL;
	t->layer = layer;
	t->end = BLOCK;
	t->member.kind = CHECKSUM_SHA256;
	return checksum_parse(&t->whole, layer->digest) && checksum_start(&t->whole) == 0 ? t
											  : tar_index_free(t);
}

struct tar_index *tar_index_free(struct tar_index *t)
{
	if (!t)
		return NULL;
	checksum_done(&t->member);
	checksum_done(&t->whole);
	tdestroy(t->files, free_named);
	return mem_free(t);
}

uint64_t tar_index_position(const struct tar_index *t)
{
	return t->position;
}

static int malformed(const struct tar_index *t, const char *what, struct err *err)
{
	return err_set(err, -ERR_CORRUPT, "the tar layer %s has %s at byte %" PRIu64, t->layer->digest, what,
		       t->start);
}

static bool is_zero(const uint8_t *p, size_t len)
{
	return !len || (!*p && memcmp(p, p + 1, len - 1) == 0);
}

static void begin(struct tar_index *t, enum part part, uint64_t len)
{
	t->part = part;
	t->start = t->position;
	t->end = t->position + len;
}

static void begin_padding(struct tar_index *t)
{
	begin(t, PADDING, MIN(-t->position % BLOCK, t->layer->size - t->position));
}

/* ---- headers ---- */

/* Octal, or base 256 after a first byte of 0x80. -1 if it is neither, or too large. */
static int64_t number_of(const char *field, size_t len)
{
	bool is_binary = (uint8_t)*field == 0x80;
	int64_t value = 0;
	size_t i = is_binary;

	while (!is_binary && i < len && field[i] == ' ')
		i++;
	for (; i < len && (is_binary || (field[i] && field[i] != ' ')); i++) {
		if (value > INT64_MAX >> 9 || (!is_binary && (field[i] < '0' || field[i] > '7')))
			return -1;
		value = is_binary ? value << 8 | (uint8_t)field[i] : value << 3 | (field[i] - '0');
	}
	return value;
}

static bool has_right_sum(const struct header *h)
{
	int64_t sum = (int64_t)sizeof h->sum * ' ';

	for (size_t i = 0; i < BLOCK; i++)
		if (i < offsetof(struct header, sum) || i >= offsetof(struct header, type))
			sum += ((const uint8_t *)h)[i];
	return sum == number_of(h->sum, sizeof h->sum);
}

/* Records are "LENGTH NAME=VALUE\n". */
static int read_pax(struct tar_index *t, size_t len, struct err *err)
{
	struct extended *next = &t->next;

	for (char *p = t->extension, *end = p + len, *name; p < end;) {
		unsigned long size = strtoul(p, &name, 10);

		if (*name != ' ' || size > (size_t)(end - p) || p + size <= name + 1 || p[size - 1] != '\n')
			return malformed(t, "a malformed pax record", err);
		p += size;
		p[-1] = '\0';
		if (text_after(name, " GNU.sparse."))
			return malformed(t, "a sparse file, which is not supported,", err);
		if (text_after(name, " path="))
			(void)snprintf(next->name, sizeof next->name, "%s", text_after(name, " path="));
		if (text_after(name, " linkpath="))
			(void)snprintf(next->target, sizeof next->target, "%s",
				       text_after(name, " linkpath="));
		if (text_after(name, " size=") &&
		    !(next->has_size = number_parse(text_after(name, " size="), INT64_MAX, &next->size) == 0))
			return malformed(t, "a malformed size", err);
	}
	return 0;
}

static int end_extension(struct tar_index *t, struct err *err)
{
	size_t len = (size_t)(t->end - t->start);

	t->extension[len] = '\0';
	if (t->header.type == 'L' || t->header.type == 'K')
		(void)snprintf(t->header.type == 'L' ? t->next.name : t->next.target, sizeof t->next.name,
			       "%.4096s", t->extension);
	int r = t->header.type == 'x' ? read_pax(t, len, err) : 0;
	begin_padding(t);
	return r;
}

static int add_file(struct tar_index *t, const struct oci_entry *e, struct err *err)
{
	int r = oci_layer_add(t->layer, e, err);

	if (r)
		return r;
	const struct named key = {t->layer->entries[t->layer->count - 1].path, t->layer->count - 1};
	struct named *named = mem_dup(&key, sizeof key);
	struct named *const *found = named ? (struct named *const *)tsearch(named, &t->files, by_name) : NULL;
	if (found)
		(*found)->index = key.index;
	if (!found || *found != named)
		(void)mem_free(named);
	return found ? 0 : -ENOMEM;
}

static int add_hard_link(struct tar_index *t, char *path, struct err *err)
{
	char target[OCI_PATH_MAX + 1];
	int r = oci_clean_path(t->next.target, target, err);
	struct named *const *found =
		r ? NULL : (struct named *const *)tfind(&(struct named){target, 0}, &t->files, by_name);

	if (!found)
		return r ? r : malformed(t, "a hard link to a file that it lacks", err);
	struct oci_entry e = t->layer->entries[(*found)->index];
	e.path = path;
	return add_file(t, &e, err);
}

/* ".wh.NAME" removes NAME, and ".wh..wh..opq" all that is beside it. */
static int add_whiteout(struct tar_index *t, char *path, char *name, struct err *err)
{
	bool is_opaque = strcmp(name, ".wh..wh..opq") == 0;

	if (is_opaque)
		name[name > path ? -1 : 0] = '\0';
	else
		memmove(name, name + strlen(".wh."), strlen(name) - strlen(".wh.") + 1);
	return oci_layer_add(t->layer,
			     &(struct oci_entry){.type = is_opaque ? OCI_OPAQUE : OCI_WHITEOUT, .path = path},
			     err);
}

static int begin_content(struct tar_index *t, struct oci_entry e, struct err *err)
{
	e.is_executable = (MAX(number_of(t->header.mode, sizeof t->header.mode), 0) & 0100) != 0;
	e.offset = t->position;
	int r = add_file(t, &e, err);

	if (r || e.size <= TAR_SMALL_MEMBER || t->layer->size <= TAR_SMALL_LAYER) {
		begin(t, CONTENT, e.size);
		return r ? r : checksum_start(&t->member);
	}
	t->last_skipped = t->layer->count - 1;
	t->skipped++;
	t->position += e.size;
	begin_padding(t);
	return 0;
}

/* Devices and FIFOs are left out. Only a file has content. */
static int add_member(struct tar_index *t, uint64_t size, struct err *err)
{
	const struct header *h = &t->header;
	struct extended *next = &t->next;
	bool has_prefix = *h->prefix && memcmp(h->magic, "ustar", sizeof "ustar") == 0;
	char path[OCI_PATH_MAX + 1];

	if (!*next->name)
		(void)snprintf(next->name, sizeof next->name, "%.*s%s%.100s",
			       has_prefix ? (int)sizeof h->prefix : 0, h->prefix, has_prefix ? "/" : "",
			       h->name);
	if (!*next->target)
		(void)snprintf(next->target, sizeof next->target, "%.100s", h->target);
	int r = oci_clean_path(next->name, path, err);
	if (r)
		return r;
	char *name = strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
	struct oci_entry e = {
		.path = path,
		.mtime_ns = MIN(MAX(number_of(h->mtime, sizeof h->mtime), 0), INT64_MAX / NS_PER_S - 1) *
			    NS_PER_S};
	bool is_file = h->type == '0' || h->type == '\0' || h->type == '7';
	if (!is_file && !strchr("123456", h->type))
		return malformed(t, "a member of a type that is not supported", err);
	if (is_file &&
	    (size || (*name && !text_after(name, ".wh.") && next->name[strlen(next->name) - 1] != '/'))) {
		e.size = size;
		return size > t->layer->size - t->position ? malformed(t, "a file that is cut off", err)
							   : begin_content(t, e, err);
	}
	begin(t, PADDING, 0);
	if (text_after(name, ".wh."))
		return add_whiteout(t, path, name, err);
	if (h->type == '1')
		return add_hard_link(t, path, err);
	e.type = h->type == '2' ? OCI_SYMLINK : OCI_DIRECTORY;
	e.target = h->type == '2' ? next->target : NULL;
	return is_file || h->type == '2' || h->type == '5' ? oci_layer_add(t->layer, &e, err) : 0;
}

static int end_header(struct tar_index *t, struct err *err)
{
	const struct header *h = &t->header;
	uint64_t left = t->layer->size - t->position;
	int64_t size = number_of(h->size, sizeof h->size);

	if (is_zero((const uint8_t *)h, BLOCK)) {
		begin(t, TRAILER, left <= TRAILER_MAX || t->layer->size <= TAR_SMALL_LAYER ? left : 0);
		return 0;
	}
	if (!has_right_sum(h) || size < 0)
		return malformed(t, "no valid header", err);
	if (h->type && strchr("xgLK", h->type)) {
		if (size > EXTENSION_MAX || (uint64_t)size > left)
			return malformed(t, "an extended header that is cut off, or over 64 KiB", err);
		begin(t, EXTENSION, (uint64_t)size);
		return 0;
	}
	int r = add_member(t, t->next.has_size ? t->next.size : (uint64_t)size, err);
	*t->next.name = *t->next.target = '\0';
	t->next.has_size = false;
	return r;
}

/* ---- the parts in turn ---- */

static int end_content(struct tar_index *t)
{
	begin_padding(t);
	return (t->layer->entries[t->layer->count - 1].checksum = checksum_result(&t->member)) ? 0 : -ENOMEM;
}

static int end_layer(struct tar_index *t, struct err *err)
{
	struct oci_layer *layer = t->layer;
	bool is_at_end = t->position == layer->size;
	struct err why = {0};

	if (is_at_end && !t->skipped && checksum_check(&t->whole, &why) != 0)
		return err_set(err, -ERR_CORRUPT, "the layer %s is damaged: %s", layer->digest, why.text);
	if (is_at_end && t->skipped == 1 && !t->has_more) {
		struct oci_entry *e = &layer->entries[t->last_skipped];

		if (!(e->checksum =
			      checksum_of_rest(&t->whole, e->offset, layer->size - e->offset - e->size)))
			return -ENOMEM;
	}
	layer->is_indexed = true;
	return 0;
}

static int end_part(struct tar_index *t, struct err *err)
{
	if (t->part == TRAILER || (t->part == PADDING && t->position == t->layer->size))
		return end_layer(t, err);
	if (t->part != PADDING)
		return t->part == HEADER      ? end_header(t, err)
		       : t->part == EXTENSION ? end_extension(t, err)
					      : end_content(t);
	begin(t, HEADER, BLOCK);
	return 0;
}

static void take(struct tar_index *t, const uint8_t *p, size_t len)
{
	if (t->part == HEADER || t->part == EXTENSION)
		memcpy((t->part == HEADER ? (char *)&t->header : t->extension) + (t->position - t->start), p,
		       len);
	if (t->part == CONTENT)
		checksum_add(&t->member, p, len);
	if (t->skipped)
		t->has_more |= !is_zero(p, len);
	else
		checksum_add(&t->whole, p, len);
	t->position += len;
}

static bool is_compressed(const struct tar_index *t)
{
	const char *start = t->header.name;

	return t->part == HEADER && !t->start && t->position >= 4 &&
	       (text_after(start, "\x1f\x8b") || text_after(start, "\x28\xb5\x2f\xfd"));
}

int tar_index_feed(struct tar_index *t, uint64_t offset, const uint8_t *p, size_t len, struct err *err)
{
	uint64_t end = MIN(offset + len, t->layer->size);
	int r = 0;

	CHECK(offset <= t->position);
	while (!r && !t->layer->is_indexed && (t->position < end || t->position == t->end)) {
		if (t->position < t->end)
			take(t, p + (t->position - offset), (size_t)(MIN(end, t->end) - t->position));
		if (is_compressed(t))
			return err_set(
				err, -ERR_UNSUPPORTED,
				"the layer %s is compressed, so it cannot be read in ranges; " OCI_HOW_TO_PUBLISH,
				t->layer->digest);
		r = t->position == t->end ? end_part(t, err) : 0;
	}
	return r || t->layer->is_indexed || t->position < t->layer->size
		       ? r
		       : malformed(t, "a header that is cut off", err);
}
