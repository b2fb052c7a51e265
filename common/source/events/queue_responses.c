/*
 * The responses in which queues deliver messages.
 */
#include <errno.h>
#include <expat.h>
#include <limits.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/source/events/queue.h"

void queue_messages_done(struct queue_messages *messages)
{
	for (size_t i = 0; i < messages->count; i++) {
		(void)mem_free(messages->items[i].text);
		(void)mem_free(messages->items[i].id);
		(void)mem_free(messages->items[i].receipt);
	}
	(void)mem_free(messages->items);
	*messages = (struct queue_messages){0};
}

static int add_message(struct queue_messages *into, const char *text, const char *id, const char *receipt)
{
	if (!*receipt)
		return -ERR_CORRUPT;
	struct queue_message *more = mem_resize(into->items, into->count + 1, sizeof *more);
	if (!more)
		return -ENOMEM;
	into->items = more;
	struct queue_message *m = &more[into->count++];
	*m = (struct queue_message){mem_strdup(text), mem_strdup(id), mem_strdup(receipt), false};
	return m->text && m->id && m->receipt ? 0 : -ENOMEM;
}

int queue_parse_sqs(const char *response, struct queue_messages *into)
{
	CLEANUP(json_free) cJSON *json = cJSON_Parse(response);
	int r = cJSON_IsObject(json) ? 0 : -ERR_CORRUPT;

	json_for_each (m, json_member(json, "Messages"))
		r = r ? r : add_message(into, json_text(m, "Body"), "", json_text(m, "ReceiptHandle"));
	return r;
}

/* The attributes name the object, so the payload is not needed. */
static int add_pubsub_message(struct queue_messages *into, const cJSON *received)
{
	CLEANUP(json_free)
	cJSON *message =
		json_make("{'attributes': $j, 'publishTime': $s}", json_at(received, "message.attributes"),
			  json_text(received, "message.publishTime"));
	char *text = message ? cJSON_PrintUnformatted(message) : NULL;
	int r = text ? add_message(into, text, "", json_text(received, "ackId")) : -ENOMEM;

	cJSON_free(text);
	return r;
}

int queue_parse_pubsub(const char *response, struct queue_messages *into)
{
	CLEANUP(json_free) cJSON *json = cJSON_Parse(response);
	int r = cJSON_IsObject(json) ? 0 : -ERR_CORRUPT;

	json_for_each (m, json_member(json, "receivedMessages"))
		r = r ? r : add_pubsub_message(into, m);
	return r;
}

/* ---- Azure, whose messages are longer than xml_fields() allows ---- */

enum { AZURE_ID, AZURE_RECEIPT, AZURE_TEXT, AZURE_FIELDS };

struct azure_parser {
	XML_Parser xml;
	struct queue_messages *into;
	char *fields[AZURE_FIELDS]; /* owned */
	size_t lengths[AZURE_FIELDS];
	size_t current; /* AZURE_FIELDS: none */
	bool is_list;
	int result;
};

static void fail(struct azure_parser *p, int result)
{
	p->result = p->result ? p->result : result;
	(void)XML_StopParser(p->xml, XML_FALSE);
}

static void clear_fields(struct azure_parser *p)
{
	for (size_t i = 0; i < AZURE_FIELDS; i++) {
		p->fields[i] = mem_free(p->fields[i]);
		p->lengths[i] = 0;
	}
}

static void on_start(void *ctx, const XML_Char *name, UNUSED const XML_Char **attributes)
{
	static const char *const names[AZURE_FIELDS] = {"MessageId", "PopReceipt", "MessageText"};
	struct azure_parser *p = ctx;

	p->is_list |= strcmp(name, "QueueMessagesList") == 0;
	for (p->current = 0; p->current < AZURE_FIELDS && strcmp(name, names[p->current]) != 0;)
		p->current++;
}

static void on_text(void *ctx, const XML_Char *text, int len)
{
	struct azure_parser *p = ctx;
	size_t i = p->current;

	if (i == AZURE_FIELDS)
		return;
	char *more = mem_resize(p->fields[i], p->lengths[i] + (size_t)len + 1, 1);
	if (!more) {
		fail(p, -ENOMEM);
		return;
	}
	*(char *)mempcpy(more + p->lengths[i], text, (size_t)len) = '\0';
	p->fields[i] = more;
	p->lengths[i] += (size_t)len;
}

/* Event Grid sends base64; older descriptions show plain JSON. */
static int add_azure_message(struct azure_parser *p)
{
	const char *text = p->fields[AZURE_TEXT] ? p->fields[AZURE_TEXT] : "";
	CLEANUP(free_str) char *decoded = mem_calloc(BASE64_DECODED_MAX(strlen(text)) + 1, 1);
	size_t len;

	if (!decoded || !p->fields[AZURE_ID] || !p->fields[AZURE_RECEIPT])
		return decoded ? -ERR_CORRUPT : -ENOMEM;
	return add_message(p->into, base64_decode(text, decoded, &len) == 0 ? decoded : text,
			   p->fields[AZURE_ID], p->fields[AZURE_RECEIPT]);
}

static void on_end(void *ctx, const XML_Char *name)
{
	struct azure_parser *p = ctx;

	p->current = AZURE_FIELDS;
	if (strcmp(name, "QueueMessage") != 0)
		return;
	int r = add_azure_message(p);
	clear_fields(p);
	if (r)
		fail(p, r);
}

static void on_doctype(void *ctx, UNUSED const XML_Char *name, UNUSED const XML_Char *system_id,
		       UNUSED const XML_Char *public_id, UNUSED int has_subset)
{
	fail(ctx, -ERR_CORRUPT);
}

int queue_parse_azure(const char *response, struct queue_messages *into)
{
	struct azure_parser p = {.xml = XML_ParserCreate(NULL), .into = into, .current = AZURE_FIELDS};

	if (!p.xml)
		return -ENOMEM;
	XML_SetUserData(p.xml, &p);
	XML_SetElementHandler(p.xml, on_start, on_end);
	XML_SetCharacterDataHandler(p.xml, on_text);
	XML_SetStartDoctypeDeclHandler(p.xml, on_doctype);
	bool is_valid =
		XML_Parse(p.xml, response, (int)strnlen(response, INT_MAX), XML_TRUE) == XML_STATUS_OK;
	XML_ParserFree(p.xml);
	clear_fields(&p);
	return p.result ? p.result : is_valid && p.is_list ? 0 : -ERR_CORRUPT;
}
