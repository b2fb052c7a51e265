/*
 * Each input is tried as an event message, and as the response of every kind of queue.
 *
 * Decoders: common/source/events/notification.c common/source/events/queue_responses.c
 */
#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/source/events/notification.h"
#include "common/source/events/queue.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int check_key(void *ctx, const struct notified_key *k)
{
	CHECK(*k->key && strlen(k->key) <= NOTIFICATION_BYTES_MAX);
	++*(size_t *)ctx;
	return 0;
}

static int refuse_key(void *ctx, const struct notified_key *k)
{
	(void)check_key(ctx, k);
	return -ECANCELED;
}

/* A visitor's error ends the parsing at once, and no refused event hides it. */
static void check_message(const char *text, size_t len)
{
	size_t visited = 0, refused = 0;
	int r = notification_parse(text, len, "bucket", check_key, &visited);

	CHECK(notification_parse(text, len, "bucket", refuse_key, &refused) == (visited ? -ECANCELED : r));
	CHECK(refused == (visited != 0));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_calloc(size + 1, 1);
	struct queue_messages messages = {0};

	CHECK(text);
	if (size)
		memcpy(text, data, size);
	check_message(text, size);
	(void)!queue_parse_sqs(text, &messages);
	(void)!queue_parse_pubsub(text, &messages);
	(void)!queue_parse_azure(text, &messages);
	for (size_t i = 0; i < messages.count; i++)
		check_message(messages.items[i].text, strlen(messages.items[i].text));
	queue_messages_done(&messages);
	return 0;
}
