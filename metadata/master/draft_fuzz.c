/*
 * Any bytes as requests that change the state: what becomes an entry must be one that the state takes. Input: which request, then
 * its bytes.
 *
 * Decoders: metadata/master/draft.c
 */
#include <stdlib.h>

#include "common/base/mem.h"
#include "common/message.h"
#include "metadata/master/draft.h"
#include "metadata/state/fields.h"
#include "metadata/state/state.h"

#define MEMORY_MAX (16u << 20) /* of an unpacked request */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ROW(maker, type) {draft_##maker, &larder__v1__##type##__descriptor}

/* The corpus knows their places. */
static const struct {
	draft_maker *make;
	const ProtobufCMessageDescriptor *type;
} rows[] = {
	ROW(open_session, open_session_request),
	ROW(put_dataset, put_dataset_request),
	ROW(delete_dataset, delete_dataset_request),
	ROW(put_quotas, put_quotas_request),
	ROW(take_lease, take_lease_request),
	ROW(renew_lease, renew_lease_request),
	ROW(drop_lease, drop_lease_request),
	ROW(begin_build, begin_build_request),
	ROW(end_build, end_build_request),
	ROW(move_head, move_head_request),
	ROW(pin_version, pin_version_request),
	ROW(unpin_version, unpin_version_request),
	ROW(drop_version, drop_version_request),
	ROW(register, register_request),
	ROW(leave, leave_request),
	ROW(remove_node, remove_node_request),
	ROW(add_job, add_job_request),
	ROW(end_job, end_job_request),
	ROW(put_schedule, put_schedule_request),
	ROW(delete_schedule, delete_schedule_request),
	ROW(note_version, note_version_request),
	ROW(put_grant, put_grant_request),
	ROW(delete_grant, delete_grant_request),
	ROW(revoke, revoke_request),
	ROW(put_tag, put_tag_request),
	ROW(delete_tag, delete_tag_request),
	ROW(move_dataset, move_dataset_request),
};

/* The entry is applied to an empty state of the newest format, which must neither refuse its form nor stop. */
static void apply(uint8_t *entry, size_t len)
{
	CLEANUP(state_free) struct state *s = NULL;
	struct state_answer bytes;
	struct answer a;
	uint8_t upgrade[STATE_TICK_MAX];
	size_t upgrade_len;

	if (state_new(&s) != 0)
		return;
	CHECK(command_encode(&(struct command){.kind = COMMAND_FORMAT, .format = STATE_FORMAT}, upgrade,
			     sizeof upgrade, &upgrade_len) == 0);
	state_stamp(upgrade, upgrade_len, 1);
	CHECK(state_apply(s, 1, upgrade, upgrade_len, &bytes) == 0);
	if (state_admits(s, entry, len) != 0)
		abort();
	state_stamp(entry, len, 1);
	if (state_apply(s, 2, entry, len, &bytes) != 0 || answer_decode(bytes.bytes, bytes.len, &a) != 0)
		abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct tls_name node = {.role = TLS_NODE, .name = "node-1"};
	struct err err = {0};

	if (size == 0 || data[0] >= LENGTH(rows))
		return 0;
	ProtobufCMessage *request = message_unpack(rows[data[0]].type, data + 1, size - 1, MEMORY_MAX);
	if (!request)
		return 0;
	struct draft d = {.request = request, .caller = slice_of("node-1"), .owner = draft_owner_of(&node)};
	uint8_t *entry = NULL;
	size_t len = 0;
	int r = rows[data[0]].make(&d, &err);
	if (!r)
		r = draft_entry(&d, &entry, &len, &err);
	if (r && !err.text[0])
		abort(); /* whoever is refused is told why */
	if (!r)
		apply(entry, len);
	(void)mem_free(entry);
	draft_done(&d);
	protobuf_c_message_free_unpacked(request, NULL);
	return 0;
}
