/*
 * Each input is tried as an event message, and as the response of every kind of queue.
 *
 * Decoders: common/source/events/notification.c common/source/events/queue_responses.c
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/source/events/notification.h"
#include "common/source/events/queue.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int check_key(UNUSED void *ctx, const struct notified_key *k)
{
	CHECK(*k->key && strlen(k->key) <= NOTIFICATION_BYTES_MAX);
	return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_calloc(size + 1, 1);
	struct queue_messages messages = {0};

	CHECK(text);
	if (size)
		memcpy(text, data, size);
	(void)!notification_parse(text, size, "bucket", check_key, NULL);
	(void)!queue_parse_sqs(text, &messages);
	(void)!queue_parse_pubsub(text, &messages);
	(void)!queue_parse_azure(text, &messages);
	for (size_t i = 0; i < messages.count; i++)
		(void)!notification_parse(messages.items[i].text, strlen(messages.items[i].text), "bucket",
					  check_key, NULL);
	queue_messages_done(&messages);
	return 0;
}
