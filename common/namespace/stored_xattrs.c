#include "common/namespace/stored_xattrs.h"

#include <string.h>

#include "common/base/percent.h"

#define PREFIX     "user."
#define NONE       "-" /* some stores drop an empty value */
#define NAME_BYTES 255u
/* Of an object's metadata, which leaves room for a mode, an owner, a time and a tag. They decide replies too. */
#define METADATA_NAME  "xattrs"
#define METADATA_BYTES 1728u
#define METADATA_PAIRS 28u

struct output {
	char *text;
	size_t len; /* beyond STORED_XATTRS_BYTES, it only counts */
};

static void put(struct output *o, char c)
{
	if (o->len++ < STORED_XATTRS_BYTES)
		o->text[o->len - 1] = c;
}

/* Without "=?", no store takes the value for an encoded word of RFC 2047. */
static void put_encoded(struct output *o, const uint8_t *bytes, size_t len)
{
	for (size_t i = 0; i < len && o->len <= STORED_XATTRS_BYTES; i++) {
		if (bytes[i] > ' ' && bytes[i] < 0x7f && !strchr("%&=?", bytes[i])) {
			put(o, (char)bytes[i]);
			continue;
		}
		put(o, '%');
		put(o, "0123456789ABCDEF"[bytes[i] >> 4]);
		put(o, "0123456789ABCDEF"[bytes[i] & 15]);
	}
}

bool stored_xattrs_encode(const NsInode *n, char ret[STORED_XATTRS_BYTES + 1])
{
	struct output o = {ret, 0};

	for (size_t i = 0; i < n->n_xattrs; i++) {
		const NsXattr *x = n->xattrs[i];

		if (strncmp(x->name, PREFIX, strlen(PREFIX)) != 0)
			return false;
		if (i)
			put(&o, '&');
		put_encoded(&o, (const uint8_t *)x->name + strlen(PREFIX), strlen(x->name) - strlen(PREFIX));
		put(&o, '=');
		put_encoded(&o, x->value.data, x->value.len);
	}
	if (!n->n_xattrs)
		put(&o, *NONE);
	ret[MIN(o.len, STORED_XATTRS_BYTES)] = '\0';
	return o.len <= STORED_XATTRS_BYTES && n->n_xattrs <= STORED_XATTRS_MAX;
}

bool stored_xattrs_fit_beside(const NsInode *n, const NsHeaders *h)
{
	char text[STORED_XATTRS_BYTES + 1];

	if (!stored_xattrs_encode(n, text))
		return false;
	size_t bytes = strlen(text), pairs = 1;

	for (size_t i = 0; h && i + 1 < h->n_metadata; i += 2) {
		if (strcmp(h->metadata[i], METADATA_NAME) == 0)
			continue;
		bytes += strlen(h->metadata[i]) + strlen(h->metadata[i + 1]);
		pairs++;
	}
	return bytes <= METADATA_BYTES && pairs <= METADATA_PAIRS;
}

static bool has_name(NsXattr *const *list, size_t count, const char *name)
{
	for (size_t i = 0; i < count; i++)
		if (strcmp(list[i]->name, name) == 0)
			return true;
	return false;
}

void stored_xattrs_decode(const char *value, struct stored_xattrs *memory, NsInode *n)
{
	char *at = memory->text;
	size_t count = 0;

	if (strlen(value) > STORED_XATTRS_BYTES || !percent_is_valid(value))
		return;
	for (value = strcmp(value, NONE) == 0 ? "" : value; *value; count++) {
		size_t pair_len = strcspn(value, "&"), name_len = strcspn(value, "=&");

		if (count == STORED_XATTRS_MAX || !name_len || name_len == pair_len)
			return;
		char *name = at;
		(void)mempcpy(mempcpy(name, PREFIX, strlen(PREFIX)), value, name_len);
		size_t len = percent_decode(name, strlen(PREFIX) + name_len),
		       data_len = pair_len - name_len - 1;
		name[len] = '\0';
		if (len > NAME_BYTES || strlen(name) != len || has_name(memory->list, count, name))
			return;
		at = memcpy(name + len + 1, value + name_len + 1, data_len);
		data_len = percent_decode(at, data_len);
		memory->items[count] =
			(NsXattr){NS_INIT(xattr), .name = name, .value = {data_len, (uint8_t *)at}};
		memory->list[count] = &memory->items[count];
		at += data_len;
		value += pair_len + (value[pair_len] != '\0');
	}
	n->xattrs = memory->list;
	n->n_xattrs = count;
	n->stores_xattrs = true;
}
