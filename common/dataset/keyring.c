#include "common/dataset/keyring.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/dataset.h"

Larder__V1__Credential *credential_copy(const Larder__V1__Credential *c)
{
	size_t len = larder__v1__credential__get_packed_size(c);
	uint8_t *bytes = mem_alloc(len + 1);

	if (!bytes)
		return NULL;
	(void)larder__v1__credential__pack(c, bytes);
	Larder__V1__Credential *copy = larder__v1__credential__unpack(NULL, len, bytes);
	explicit_bzero(bytes, len);
	(void)mem_free(bytes);
	return copy;
}

/* Whether it is there; *ret is where it stands, or would. */
static bool find(const struct keyring *k, const char *namespace_, const char *name, size_t *ret)
{
	size_t low = 0, high = k->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		int order = strcmp(k->items[middle]->namespace_, namespace_);
		if (!order)
			order = strcmp(k->items[middle]->secret, name);
		if (!order) {
			*ret = middle;
			return true;
		}
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	*ret = low;
	return false;
}

Larder__V1__Credential *keyring_get(const struct keyring *k, const char *namespace_, const char *name)
{
	size_t at;

	return find(k, namespace_, name, &at) ? k->items[at] : NULL;
}

size_t keyring_after(const struct keyring *k, const Larder__V1__Credential *c)
{
	size_t at;

	return find(k, c->namespace_, c->secret, &at) ? at + 1 : at;
}

static int insert(struct keyring *k, size_t at)
{
	Larder__V1__Credential **items = mem_resize(k->items, k->count + 1, sizeof(Larder__V1__Credential *));

	if (!items)
		return -ENOMEM;
	memmove(items + at + 1, items + at, (k->count++ - at) * sizeof(Larder__V1__Credential *));
	items[at] = NULL;
	k->items = items;
	return 0;
}

int keyring_put(struct keyring *k, const Larder__V1__Credential *c)
{
	size_t at;
	bool is_there = find(k, c->namespace_, c->secret, &at);
	size_t bytes = k->bytes + larder__v1__credential__get_packed_size(c) -
		       (is_there ? larder__v1__credential__get_packed_size(k->items[at]) : 0);

	if (bytes > KEYRING_BYTES_MAX || (!is_there && k->count == KEYRING_MAX))
		return -ENOSPC;
	Larder__V1__Credential *copy = credential_copy(c);
	if (!copy || (!is_there && insert(k, at))) {
		(void)secret_message_free(copy);
		return -ENOMEM;
	}
	(void)secret_message_free(k->items[at]);
	k->items[at] = copy;
	k->bytes = bytes;
	return 0;
}

int keyring_note(struct keyring *k, const Larder__V1__Credential *c)
{
	Larder__V1__Credential bare = *c;

	bare.n_data = 0;
	return keyring_put(k, &bare);
}

void keyring_drop(struct keyring *k, const char *namespace_, const char *name)
{
	size_t at;

	if (!find(k, namespace_, name, &at))
		return;
	k->bytes -= larder__v1__credential__get_packed_size(k->items[at]);
	(void)secret_message_free(k->items[at]);
	memmove(k->items + at, k->items + at + 1, (--k->count - at) * sizeof(Larder__V1__Credential *));
}

void keyring_done(struct keyring *k)
{
	for (size_t i = 0; i < k->count; i++)
		(void)secret_message_free(k->items[i]);
	(void)mem_free(k->items);
	*k = (struct keyring){.items = NULL};
}
