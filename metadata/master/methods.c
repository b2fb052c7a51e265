/* All calls there are, and who may make them. */
#include "metadata/ca/desk.h"
#include "metadata/master/internal.h"

#define ALL    (TLS_MASTER | TLS_NODE | TLS_OPERATOR | TLS_CLIENT)
#define PEOPLE (TLS_OPERATOR | TLS_CLIENT)

#define METHOD(name, in, out, who, how)              \
	{.path = "/larder.v1.Master/" name,          \
	 .request = &larder__v1__##in##__descriptor, \
	 .reply = &larder__v1__##out##__descriptor,  \
	 .roles = (who),                             \
	 .more = &(how),                             \
	 .handle = service_on_call}

/* @kind: the field that says which side streams. */
#define VAULT(name, in, out, kind, who, how)         \
	{.path = "/larder.v1.Vault/" name,           \
	 .request = &larder__v1__##in##__descriptor, \
	 .reply = &larder__v1__##out##__descriptor,  \
	 .kind = true,                               \
	 .roles = (who),                             \
	 .more = &(how),                             \
	 .handle = service_on_call}

/* Needs nothing of the group, and so not its loop. */
static void renew_certificate(void *ctx, struct rpc_call *call, const ProtobufCMessage *request)
{
	const struct service *s = ctx;
	struct err err = {0};

	if (s->c.desk)
		desk_renew(s->c.desk, call, request);
	else
		rpc_finish(call,
			   err_set(&err, -ERR_UNREACHABLE,
				   "this master does not issue certificates; try another"),
			   &err);
}

const struct rpc_method service_methods[] = {
	METHOD("OpenSession", open_session_request, open_session_reply, ALL, open_session),
	METHOD("PutDataset", put_dataset_request, put_dataset_reply, TLS_OPERATOR, put_dataset),
	METHOD("MoveDataset", move_dataset_request, empty, TLS_OPERATOR, move_dataset),
	METHOD("DeleteDataset", delete_dataset_request, empty, TLS_OPERATOR, delete_dataset),
	METHOD("PutQuotas", put_quotas_request, empty, TLS_OPERATOR, put_quotas),
	METHOD("Datasets", datasets_request, datasets_reply, ALL, datasets),
	METHOD("PutGrant", put_grant_request, empty, TLS_OPERATOR, put_grant),
	METHOD("DeleteGrant", delete_grant_request, empty, TLS_OPERATOR, delete_grant),
	METHOD("Grants", grants_request, grants_reply, PEOPLE, grants),
	METHOD("Authorize", authorize_request, authorize_reply, TLS_NODE, authorize),
	METHOD("Identify", identify_request, identify_reply, TLS_NODE, identify),
	METHOD("TakeLease", take_lease_request, take_lease_reply, TLS_NODE, take_lease),
	METHOD("RenewLease", renew_lease_request, empty, TLS_NODE, renew_lease),
	METHOD("DropLease", drop_lease_request, empty, TLS_NODE, drop_lease),
	METHOD("BeginBuild", begin_build_request, begin_build_reply, TLS_NODE, begin_build),
	METHOD("EndBuild", end_build_request, empty, TLS_NODE, end_build),
	METHOD("MoveHead", move_head_request, move_head_reply, TLS_NODE, move_head),
	METHOD("NoteVersion", note_version_request, empty, TLS_NODE, note_version),
	METHOD("KeptVersions", kept_versions_request, kept_versions_reply, ALL, kept_versions),
	METHOD("PinVersion", pin_version_request, pin_version_reply, TLS_NODE, pin_version),
	METHOD("UnpinVersion", unpin_version_request, empty, TLS_NODE, unpin_version),
	METHOD("DropVersion", drop_version_request, empty, TLS_OPERATOR, drop_version),
	METHOD("ShareSchedule", share_schedule_request, share_schedule_reply, TLS_NODE, share_schedule),
	METHOD("PutTag", put_tag_request, put_tag_reply, TLS_NODE | TLS_OPERATOR, put_tag),
	METHOD("DeleteTag", delete_tag_request, empty, TLS_NODE | TLS_OPERATOR, delete_tag),
	METHOD("RegisterNode", register_request, register_reply, TLS_NODE, register_node),
	METHOD("Heartbeat", heartbeat_request, heartbeat_reply, TLS_NODE, heartbeat),
	METHOD("Leave", leave_request, empty, TLS_NODE, leave),
	METHOD("RemoveNode", remove_node_request, empty, TLS_OPERATOR, remove_node),
	METHOD("Nodes", nodes_request, nodes_reply, ALL, nodes),
	METHOD("Homes", homes_request, homes_reply, ALL, homes),
	METHOD("Reports", reports_request, reports_reply, TLS_OPERATOR, node_reports),
	METHOD("AddJob", add_job_request, add_job_reply, TLS_NODE | PEOPLE, add_job),
	METHOD("EndJob", end_job_request, empty, TLS_NODE | PEOPLE, end_job),
	METHOD("ListJobs", list_jobs_request, list_jobs_reply, ALL, list_jobs),
	METHOD("PutSchedule", put_schedule_request, empty, TLS_OPERATOR, put_schedule),
	METHOD("DeleteSchedule", delete_schedule_request, empty, TLS_OPERATOR, delete_schedule),
	METHOD("Schedules", schedules_request, schedules_reply, ALL, schedules),
	METHOD("CallNamespace", data_group_request, data_group_reply, TLS_NODE, call_namespace),
	METHOD("SealNamespace", data_group_request, data_group_reply, TLS_OPERATOR, seal_namespace),
	METHOD("SetAccounts", data_group_request, data_group_reply, TLS_OPERATOR, set_accounts),
	METHOD("Writes", writes_request, writes_reply, ALL, writes),
	METHOD("Watch", watch_request, changes, ALL, watch),
	METHOD("Group", empty, group_reply, ALL, group),
	METHOD("ChangeMember", change_member_request, empty, TLS_OPERATOR, change_member),
	METHOD("Enter", enter_request, enter_reply, TLS_MASTER, enter),
	METHOD("MoveLeadership", move_leadership_request, move_leadership_reply, TLS_OPERATOR,
	       move_leadership),
	METHOD("TakeSnapshot", empty, take_snapshot_reply, TLS_OPERATOR, take_snapshot),
	METHOD("Backup", empty, backup_piece, TLS_OPERATOR, backup),
	METHOD("Revoke", revoke_request, empty, TLS_OPERATOR, revoke_holder),
	VAULT("Put", vault_put_request, empty, is_fed, TLS_OPERATOR, vault_put),
	VAULT("Need", need_request, needs, streams, TLS_OPERATOR, vault_need),
	VAULT("Pull", vault_pull_request, pulled, streams, TLS_NODE, vault_pull),
	{.path = "/larder.v1.Master/RenewCertificate",
	 .request = &larder__v1__certificate_request__descriptor,
	 .reply = &larder__v1__certificate_reply__descriptor,
	 .roles = TLS_NODE,
	 .handle = renew_certificate},
};
const size_t service_method_count = LENGTH(service_methods);
