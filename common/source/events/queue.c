#include "common/source/events/queue.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/web/http_url.h"
#include "common/source/write/web_call.h"

#define HIDDEN_S        "120"
#define TIMEOUT_NS      (120 * NS_PER_S) /* a third of it must outlast the wait of a receive */
#define PULL_TIMEOUT_NS (330 * NS_PER_S) /* the same for Pub/Sub, where an empty pull can take 90 s */
#define PARALLEL        8u               /* receives, once there is a backlog */

/* One call of queue.h. */
struct operation {
	const struct queue *queue;
	const struct service *service;
	struct source_writer writer;
	struct write_job job;
	struct queue_messages *received;
	const struct queue_message **targets; /* owned: those to delete or to hide longer */
	size_t target_count;
	void (*prepare)(const struct operation *op, const struct queue_message **some, size_t count,
			struct web_call *call); /* for them */
};

struct service {
	const char *url_form;
	size_t received_max, deleted_max; /* by one request */
	void (*receive)(const struct operation *op, bool waits, struct web_call *call);
	int (*parse)(const char *response, struct queue_messages *into);
	void (*hide)(const struct operation *op, const struct queue_message **some, size_t count,
		     struct web_call *call); /* NULL: receive() has */
	void (*delete)(const struct operation *op, const struct queue_message **some, size_t count,
		       struct web_call *call);
};

/* Takes @json, which is NULL if memory is exhausted. */
static void post_json(struct web_call *call, cJSON *json)
{
	char *text = json ? cJSON_PrintUnformatted(json) : NULL;

	call->method = "POST";
	call->out_of_memory |= !text;
	call_printf(call, &call->text, "%s", text ? text : "");
	cJSON_free(text);
	(void)json_free(json);
}

/* ---- SQS ---- */

static void sqs_call(struct web_call *call, const char *action, cJSON *json)
{
	call_printf(call, &call->headers,
		    "content-type: application/x-amz-json-1.0\nx-amz-target: AmazonSQS.%s\n", action);
	post_json(call, json);
}

static void sqs_receive(const struct operation *op, bool waits, struct web_call *call)
{
	sqs_call(call, "ReceiveMessage",
		 json_make("{'QueueUrl': $s, 'MaxNumberOfMessages': 10, 'VisibilityTimeout': " HIDDEN_S
			   ", 'WaitTimeSeconds': $u}",
			   op->queue->url, (uint64_t)(waits ? 20 : 0)));
}

static void sqs_delete(const struct operation *op, const struct queue_message **some, size_t count,
		       struct web_call *call)
{
	CLEANUP(json_free) cJSON *entries = json_make("[]");

	for (size_t i = 0; i < count; i++)
		call->out_of_memory |= !json_put(entries, NULL,
						 json_make("{'Id': $s, 'ReceiptHandle': $s}",
							   (char[]){(char)('a' + i), 0}, some[i]->receipt));
	sqs_call(call, "DeleteMessageBatch",
		 json_make("{'QueueUrl': $s, 'Entries': $j}", op->queue->url, entries));
}

/* ---- Pub/Sub ---- */

static void pubsub_call(const struct operation *op, struct web_call *call, const char *method, cJSON *json)
{
	call_printf(call, &call->target, "%s:%s", http_url_path(op->queue->url), method);
	call_printf(call, &call->headers, "content-type: application/json\n");
	post_json(call, json);
}

static void pubsub_receive(const struct operation *op, UNUSED bool waits, struct web_call *call)
{
	pubsub_call(op, call, "pull", json_make("{'maxMessages': 1000}"));
}

static cJSON *ack_ids(const struct queue_message **some, size_t count, const char *form)
{
	CLEANUP(json_free) cJSON *ids = json_make("[]");

	for (size_t i = 0; i < count; i++)
		if (!json_put(ids, NULL, json_make("$s", some[i]->receipt)))
			return NULL;
	return json_make(form, ids);
}

static void pubsub_hide(const struct operation *op, const struct queue_message **some, size_t count,
			struct web_call *call)
{
	pubsub_call(op, call, "modifyAckDeadline",
		    ack_ids(some, count, "{'ackIds': $j, 'ackDeadlineSeconds': " HIDDEN_S "}"));
}

static void pubsub_delete(const struct operation *op, const struct queue_message **some, size_t count,
			  struct web_call *call)
{
	pubsub_call(op, call, "acknowledge", ack_ids(some, count, "{'ackIds': $j}"));
}

/* ---- Azure ---- */

static void azure_receive(UNUSED const struct operation *op, UNUSED bool waits, struct web_call *call)
{
	call->method = "GET";
	call->key = "messages";
	call_printf(call, &call->target, "numofmessages=32&visibilitytimeout=" HIDDEN_S);
}

/* A message that is gone was deleted by an earlier try. The trailer only holds the key, and is not sent. */
static void azure_delete(UNUSED const struct operation *op, const struct queue_message **some,
			 UNUSED size_t count, struct web_call *call)
{
	call->method = "DELETE";
	call->missing_ok = true;
	call_printf(call, &call->trailer, "messages/%s", some[0]->id);
	call->key = call_string(&call->trailer);
	call->trailer.len = 0;
	call_printf(call, &call->target, "popreceipt=");
	call_escape(call, &call->target, some[0]->receipt, false);
}

/* ---- all of them ---- */

/* NULL if that kind of store has none. */
static const struct service *service_of(enum source_kind kind)
{
	static const struct service
		sqs = {"must be like https://sqs.REGION.amazonaws.com/ACCOUNT/QUEUE",
		       10,
		       10,
		       sqs_receive,
		       queue_parse_sqs,
		       NULL,
		       sqs_delete},
		pubsub = {"must be like https://pubsub.googleapis.com/v1/projects/PROJECT/subscriptions/NAME",
			  1000,
			  1000,
			  pubsub_receive,
			  queue_parse_pubsub,
			  pubsub_hide,
			  pubsub_delete},
		azure = {"must be like https://ACCOUNT.queue.core.windows.net/QUEUE",
			 32,
			 1,
			 azure_receive,
			 queue_parse_azure,
			 NULL,
			 azure_delete};

	return kind == SOURCE_S3 ? &sqs : kind == SOURCE_GCS ? &pubsub : kind == SOURCE_AZURE ? &azure : NULL;
}

const char *queue_url_error(enum source_kind kind, const char *url)
{
	const struct service *service = service_of(kind);
	const char *path = http_url_path(url);

	if (!service)
		return "needs an s3, gcs or azure source";
	bool has_name = *path && path[strlen(path) - 1] != '/';
	bool is_subscription = text_after(path, "/v1/projects/") && strstr(path, "/subscriptions/");
	return has_name && is_subscription == (kind == SOURCE_GCS) ? NULL : service->url_form;
}

/* The region in a host like sqs.REGION.amazonaws.com or vpce-ID.sqs.REGION.vpce.amazonaws.com. */
static bool find_region(const char *url, char ret[64])
{
	const char *label = strstr(url, "/sqs.") ? strstr(url, "/sqs.") : strstr(url, ".sqs.");

	return label && label < http_url_path(url) && strstr(label, ".amazonaws.") &&
	       sscanf(label + strlen(".sqs."), "%63[-a-z0-9]", ret) == 1;
}

int queue_source_new(struct source_loop *loop, const struct source_config *store, const char *url,
		     struct source **ret, struct err *err)
{
	const char *end = store->kind == SOURCE_AZURE ? strrchr(url, '/') : http_url_path(url);
	CLEANUP(free_str) char *endpoint = mem_strndup(url, (size_t)(end - url));
	struct source_config c = *store;
	char region[64];

	if (!endpoint)
		return err_set(err, -ENOMEM, "out of memory");
	c.is_queue = true;
	c.label = "sync.events.queue";
	c.requests_per_second = c.bandwidth = c.write_bandwidth = c.party = 0;
	c.s3.endpoint = c.setting[SOURCE_ENDPOINT] = endpoint;
	c.s3.addressing = SOURCE_ADDRESSING_PATH;
	c.s3.region = find_region(url, region) ? region : c.s3.region;
	c.s3.requester_pays = false;
	c.setting[SOURCE_CONTAINER] = end + 1;
	c.setting[SOURCE_PREFIX] = "";
	return source_new(loop, &c, ret, err);
}

static void operation_init(struct operation *op, const struct queue *q, struct err *err)
{
	*op = (struct operation){
		.queue = q,
		.service = service_of(q->kind),
		.writer = {.source = q->source, .cancel = q->cancel, .timeout_ns = TIMEOUT_NS}};
	CHECK(op->service);
	op->job = (struct write_job){.writer = &op->writer, .key = strrchr(q->url, '/') + 1, .err = err};
}

static int prepare_for_targets(void *ctx, uint32_t index, struct web_call *call)
{
	const struct operation *op = ctx;
	size_t first = index * op->service->deleted_max;

	op->prepare(op, op->targets + first, MIN(op->target_count - first, op->service->deleted_max), call);
	return 0;
}

/* Runs op->prepare's calls for those of the @count @messages that are not kept. */
static int call_for_messages(struct operation *op, const struct queue_message *messages, size_t count)
{
	size_t each = op->service->deleted_max;

	op->targets = mem_calloc(count + 1, sizeof *op->targets);
	if (!op->targets)
		return write_fail(&op->job, -ENOMEM, NULL);
	for (size_t i = 0; i < count; i++)
		if (!messages[i].is_kept)
			op->targets[op->target_count++] = &messages[i];
	int r = web_batch_run(&op->job,
			      &(struct web_batch){.count = (uint32_t)((op->target_count + each - 1) / each),
						  .prepare = prepare_for_targets,
						  .ctx = op});
	(void)mem_free((void *)op->targets);
	return r;
}

static int prepare_receive(void *ctx, UNUSED uint32_t index, struct web_call *call)
{
	const struct operation *op = ctx;

	op->service->receive(op, !op->received->count, call);
	return 0;
}

static int take_received(void *ctx, UNUSED uint32_t index, struct web_call *call)
{
	const struct operation *op = ctx;
	int r = op->service->parse(call_string(&call->reply), op->received);

	return r ? write_fail(&op->job, r, r == -ENOMEM ? NULL : "the response is not a list of messages")
		 : 0;
}

/* SQS returns fewer messages than it has, so any count as a sign of more. A further pull of Pub/Sub would wait. */
int queue_receive(const struct queue *q, struct queue_messages *into, struct err *err)
{
	struct operation op;
	size_t before = into->count;

	operation_init(&op, q, err);
	op.received = into;
	if (q->kind == SOURCE_GCS)
		op.writer.timeout_ns = PULL_TIMEOUT_NS;
	bool has_backlog = before >= op.service->received_max && q->kind != SOURCE_GCS;
	int r = web_batch_run(&op.job, &(struct web_batch){has_backlog ? PARALLEL : 1, prepare_receive,
							   take_received, &op, false});
	op.writer.timeout_ns = TIMEOUT_NS;
	op.prepare = op.service->hide;
	if (!r && op.prepare && into->count > before)
		r = call_for_messages(&op, into->items + before, into->count - before);
	return r ? r : into->count - before >= (q->kind == SOURCE_S3 ? 1 : op.service->received_max);
}

int queue_check(const struct queue *q, int64_t timeout_ns, struct err *err)
{
	WEB_CALL_CLEANUP struct web_call call = {0};
	struct queue_messages messages = {0};
	struct operation op;

	operation_init(&op, q, err);
	op.writer.timeout_ns = timeout_ns;
	op.received = &messages;
	if (q->kind == SOURCE_S3) {
		sqs_call(&call, "ReceiveMessage",
			 json_make("{'QueueUrl': $s, 'VisibilityTimeout': 1, 'WaitTimeSeconds': 1}", q->url));
	} else if (q->kind == SOURCE_GCS) {
		pubsub_call(&op, &call, "pull", json_make("{'maxMessages': 1, 'returnImmediately': true}"));
	} else {
		call = (struct web_call){.method = "GET", .key = "messages"};
		call_printf(&call, &call.target, "numofmessages=1&visibilitytimeout=1");
	}
	int r = web_call_run(&op.job, &call);
	if (!r)
		r = take_received(&op, 0, &call);
	queue_messages_done(&messages);
	return r;
}

int queue_delete(const struct queue *q, const struct queue_messages *messages, struct err *err)
{
	struct operation op;

	operation_init(&op, q, err);
	op.prepare = op.service->delete;
	return call_for_messages(&op, messages->items, messages->count);
}
