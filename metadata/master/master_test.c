/* One master as it runs, and its API as nodes, the operator and people use it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>
#include <netinet/tcp.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/placement.h"
#include "common/master/eligibility.h"
#include "common/dataset/features.h"
#include "metadata/chunk/test_roots.h"
#include "metadata/master/test_master.h"

#define CALL_NS (30 * NS_PER_S)
#define OFF_NS  (360 * NS_PER_S)

static struct err why; /* of the last refusal */

/* ---- asking ---- */

static int ask_as(const struct caller *c, const char *method, ProtobufCMessage *q,
		  const ProtobufCMessageDescriptor *type, void *ret)
{
	why = (struct err){0};
	return masters_ask(c->masters, method, q, type, CALL_NS, ret, &why);
}

/* ASK(caller, "Method", reply_type, &request, &reply) */
#define ASK(c, method, type, q, ret) \
	ask_as((c), (method), &(q)->base, &larder__v1__##type##__descriptor, (ret))
#define FREE(m) protobuf_c_message_free_unpacked(&(m)->base, NULL)

static int put_dataset(const char *name, uint64_t generation, uint64_t *ret_id)
{
	char namespace_[] = "vision", mount[] = "/", path[] = "/data", copy[64];
	Larder__V1__PutDatasetRequest q = LARDER__V1__PUT_DATASET_REQUEST__INIT;
	Larder__V1__Dataset d = LARDER__V1__DATASET__INIT;
	Larder__V1__Source s = LARDER__V1__SOURCE__INIT, *sources[] = {&s};
	Larder__V1__FileSource file = LARDER__V1__FILE_SOURCE__INIT;
	Larder__V1__PutDatasetReply *reply;

	(void)snprintf(copy, sizeof copy, "%s", name);
	file.path = path;
	s.mount_path = mount;
	s.store_case = LARDER__V1__SOURCE__STORE_FILE;
	s.file = &file;
	d.namespace_ = namespace_;
	d.name = copy;
	d.n_sources = 1;
	d.sources = sources;
	d.generation = generation;
	q.dataset = &d;
	int r = ASK(&operator_, "PutDataset", put_dataset_reply, &q, &reply);
	if (r)
		return r;
	if (ret_id)
		*ret_id = reply->dataset;
	FREE(reply);
	return 0;
}

/* The root of the version behind @expected, which names one chunk. Both are put, if there is a build @b. */
static struct hash256 root_of(const struct caller *c, const struct chunks_build *b, uint64_t expected)
{
	const struct hash256 name = hash256_of(&expected, sizeof expected);
	uint8_t bytes[TEST_ROOT_MAX(1)];
	size_t len = test_root(&name, 1, bytes);
	const struct hash256 root = hash256_of(bytes, len);

	if (b) {
		assert_int_equal(chunks_put(c->chunks, b, &name, &expected, sizeof expected, CALL_NS, &why),
				 0);
		assert_int_equal(chunks_put(c->chunks, b, &root, bytes, len, CALL_NS, &why), 0);
	}
	return root;
}

/* Makes the next version of a dataset, behind @expected; its number, or a negative code. */
static int64_t build(const struct caller *c, char *dataset, uint64_t expected)
{
	Larder__V1__TakeLeaseRequest take = LARDER__V1__TAKE_LEASE_REQUEST__INIT;
	Larder__V1__BeginBuildRequest begin = LARDER__V1__BEGIN_BUILD_REQUEST__INIT;
	Larder__V1__MoveHeadRequest move = LARDER__V1__MOVE_HEAD_REQUEST__INIT;
	Larder__V1__DropLeaseRequest drop = LARDER__V1__DROP_LEASE_REQUEST__INIT;
	Larder__V1__TakeLeaseReply *lease;
	Larder__V1__BeginBuildReply *began;
	Larder__V1__MoveHeadReply *moved;
	Larder__V1__Empty *dropped;

	take.dataset = begin.dataset = move.dataset = drop.dataset = dataset;
	take.ttl_ns = 60 * NS_PER_S;
	int r = ASK(c, "TakeLease", take_lease_reply, &take, &lease);
	if (r)
		return r;
	begin.token = drop.token = lease->token;
	FREE(lease);
	assert_int_equal(ASK(c, "BeginBuild", begin_build_reply, &begin, &began), 0);
	move.build = began->build;
	FREE(began);
	move.expected = expected;
	struct hash256 root = root_of(c, &(struct chunks_build){dataset, move.build}, expected);
	move.root = (ProtobufCBinaryData){sizeof root, root.bytes};
	int64_t version = ASK(c, "MoveHead", move_head_reply, &move, &moved);
	if (version == 0) {
		version = (int64_t)moved->version;
		FREE(moved);
	}
	struct err refusal = why;
	assert_int_equal(ASK(c, "DropLease", empty, &drop, &dropped), 0);
	FREE(dropped);
	why = refusal;
	return version;
}

/* ---- tests ---- */

static void heads_move_by_compare_and_set(void **state)
{
	char name[] = "vision/heads", none[] = "vision/none";
	Larder__V1__KeptVersionsRequest q = LARDER__V1__KEPT_VERSIONS_REQUEST__INIT;
	Larder__V1__KeptVersionsReply *kept;

	assert_int_equal(put_dataset("heads", 1, NULL), 0);
	assert_int_equal(build(&n1, name, 0), 1);
	assert_int_equal(build(&n2, name, 0), -ERR_CONFLICT);
	assert_string_equal(why.text, "another node committed a version first: the latest version is 1");
	assert_int_equal(build(&n2, name, 1), 2);
	assert_int_equal(build(&n2, none, 0), -ENOENT);
	q.dataset = name;
	assert_int_equal(ASK(&operator_, "KeptVersions", kept_versions_reply, &q, &kept), 0);
	assert_int_equal(kept->n_versions, 2);
	assert_int_equal(kept->versions[0]->version, 2);
	const struct hash256 root = root_of(NULL, NULL, 1);
	assert_memory_equal(kept->versions[0]->root.data, root.bytes, sizeof root);
	assert_int_equal(kept->versions[0]->replaced_ns, 0);
	assert_true(kept->versions[1]->replaced_ns > 0);
	FREE(kept);
}

static int join(const struct caller *c, uint64_t instance, int64_t off_ns, Larder__V1__RegisterReply **ret)
{
	Larder__V1__RegisterRequest q = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;

	info.protocol = PROTOCOL_CURRENT;
	q.info = &info;
	q.instance = instance;
	q.capacity_bytes = 1000;
	q.clock_ns = clock_wall_ns() + off_ns;
	return ASK(c, "RegisterNode", register_reply, &q, ret);
}

static void a_node_without_a_protocol_is_refused(void **state)
{
	Larder__V1__RegisterRequest q = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__RegisterReply *reply;

	q.instance = 77;
	q.clock_ns = clock_wall_ns();
	assert_int_equal(ASK(&n1, "RegisterNode", register_reply, &q, &reply), -ERR_UNSUPPORTED);
}

static void a_second_live_process_of_a_node_is_refused(void **state)
{
	Larder__V1__HeartbeatRequest beat = LARDER__V1__HEARTBEAT_REQUEST__INIT;
	Larder__V1__LeaveRequest leave = LARDER__V1__LEAVE_REQUEST__INIT;
	Larder__V1__RegisterReply *first, *again, *second;
	Larder__V1__HeartbeatReply *beaten;
	Larder__V1__Empty *left;

	assert_int_equal(join(&n1, 11, 0, &first), 0);
	assert_string_equal(first->warning, "");
	assert_int_equal(join(&n1, 11, 0, &again), 0); /* the same process, whose answer was lost */
	assert_int_equal(again->incarnation, first->incarnation);
	FREE(again);
	assert_int_equal(join(&n1, 12, 0, &second), -EEXIST);
	beat.incarnation = leave.incarnation = first->incarnation;
	assert_int_equal(ASK(&n1, "Heartbeat", heartbeat_reply, &beat, &beaten), 0);
	FREE(beaten);
	assert_int_equal(ASK(&n1, "Leave", empty, &leave, &left), 0);
	FREE(left);
	assert_int_equal(join(&n1, 12, 0, &second), 0);
	assert_true(second->incarnation > first->incarnation);
	assert_int_equal(ASK(&n1, "Heartbeat", heartbeat_reply, &beat, &beaten), -ESTALE);
	FREE(first);
	FREE(second);
}

static void a_clock_that_is_off_is_told(void **state)
{
	Larder__V1__RegisterReply *reply;

	assert_int_equal(join(&n2, 21, -OFF_NS, &reply), 0);
	if (!strstr(reply->warning, " s behind that of the masters"))
		fail_msg("%s", reply->warning);
	assert_true(reply->clock_off_ns <= -OFF_NS && reply->clock_off_ns > -2 * OFF_NS);
	FREE(reply);
}

static void homes_are_those_that_nodes_compute(void **state)
{
	static char name[] = "vision/homes";
	Larder__V1__HomesRequest q = LARDER__V1__HOMES_REQUEST__INIT;
	Larder__V1__NodesRequest all = LARDER__V1__NODES_REQUEST__INIT;
	const struct hash256 key = hash256_of(name, strlen(name));
	Larder__V1__HomesReply *homes;
	Larder__V1__NodesReply *nodes;
	struct placement_node list[2];
	struct placement_rank ranks[2];

	assert_int_equal(put_dataset("homes", 1, NULL), 0);
	assert_int_equal(ASK(&n1, "Nodes", nodes_reply, &all, &nodes), 0); /* both have registered above */
	assert_int_equal(nodes->n_nodes, 2);
	assert_string_equal(nodes->nodes[0]->name, "n1");
	assert_true(nodes->nodes[0]->live && nodes->nodes[0]->heard_ns > 0);
	for (size_t i = 0; i < 2; i++)
		list[i] = (struct placement_node){nodes->nodes[i]->id, nodes->nodes[i]->capacity_bytes};
	assert_int_equal(placement_order(&key, list, 2, ranks), 2);
	q.dataset = name;
	q.bytes = 10;
	assert_int_equal(ASK(&n1, "Homes", homes_reply, &q, &homes), 0);
	assert_int_equal(homes->n_homes, 1);
	assert_string_equal(homes->homes[0]->node, nodes->nodes[ranks[0].node]->name);
	FREE(homes);
	q.bytes = 1500;
	assert_int_equal(ASK(&n1, "Homes", homes_reply, &q, &homes), 0);
	assert_int_equal(homes->n_homes, 2);
	FREE(homes);
	FREE(nodes);
}

static void each_may_ask_what_is_theirs(void **state)
{
	Larder__V1__DeleteDatasetRequest drop = LARDER__V1__DELETE_DATASET_REQUEST__INIT;
	char bad[] = "Vision/x", name[] = "vision/none";
	Larder__V1__RegisterReply *joined;
	Larder__V1__Empty *reply;

	drop.dataset = name;
	assert_int_equal(ASK(&n1, "DeleteDataset", empty, &drop, &reply), -EACCES);
	assert_int_equal(join(&operator_, 1, 0, &joined), -EACCES);
	assert_int_equal(ASK(&operator_, "DeleteDataset", empty, &drop, &reply), -ENOENT);
	drop.dataset = bad;
	assert_int_equal(ASK(&operator_, "DeleteDataset", empty, &drop, &reply), -EINVAL);
	assert_non_null(strstr(why.text, "\"Vision/x\" is not a valid dataset name"));
	assert_int_equal(put_dataset("old", 5, NULL), 0);
	assert_int_equal(put_dataset("old", 4, NULL), -ESTALE);
	assert_string_equal(why.text, "a newer spec exists: generation 5");
}

/* Asks @method with 600 letters in each of its texts in turn. Whatever is answered, the master lives. */
static void ask_with_long_texts(const char *method, const ProtobufCMessageDescriptor *request,
				const ProtobufCMessageDescriptor *reply_type)
{
	static char text[601];

	memset(text, 'a', sizeof text - 1);
	for (unsigned i = 0; i < request->n_fields; i++) {
		const ProtobufCFieldDescriptor *f = &request->fields[i];
		if (f->type != PROTOBUF_C_TYPE_STRING || f->label == PROTOBUF_C_LABEL_REPEATED)
			continue;
		CLEANUP(mem_free) void *q = mem_alloc(request->sizeof_message);
		ProtobufCMessage *reply = NULL;
		request->message_init(q);
		memcpy((char *)q + f->offset, &(char *){text}, sizeof(char *));
		if (masters_ask_one(n1.masters, api, method, q, reply_type, CALL_NS, &reply, NULL) == 0)
			protobuf_c_message_free_unpacked(reply, NULL);
	}
}

#define ASK_LONG(method, type)                                                   \
	ask_with_long_texts((method), &larder__v1__##type##_request__descriptor, \
			    &larder__v1__##type##_reply__descriptor)

static void a_long_name_ends_the_master(void **state)
{
	ASK_LONG("Datasets", datasets);
	ASK_LONG("KeptVersions", kept_versions);
	ASK_LONG("Nodes", nodes);
	ASK_LONG("Homes", homes);
	ASK_LONG("ListJobs", list_jobs);
	ASK_LONG("Schedules", schedules);
	ASK_LONG("OpenSession", open_session);
	assert_int_equal(put_dataset("after-long", 1, NULL), 0);
}

static void a_request_that_is_sent_again_is_done_once(void **state)
{
	Larder__V1__OpenSessionRequest open = LARDER__V1__OPEN_SESSION_REQUEST__INIT;
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__ListJobsRequest list = LARDER__V1__LIST_JOBS_REQUEST__INIT;
	Larder__V1__RequestId id = LARDER__V1__REQUEST_ID__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	char namespace_[] = "vision", name[] = "jobs", full[] = "vision/jobs";
	Larder__V1__OpenSessionReply *session;
	Larder__V1__ListJobsReply *jobs;
	ProtobufCMessage *reply;
	uint64_t job[2];

	assert_int_equal(put_dataset("jobs", 1, NULL), 0);
	assert_int_equal(ASK(&operator_, "OpenSession", open_session_reply, &open, &session), 0);
	spec.kind = LARDER__V1__JOB_SPEC__KIND__LOAD;
	spec.namespace_ = namespace_;
	spec.dataset = name;
	q.spec = &spec;
	q.id = &id;
	id.session = session->session;
	id.number = 1;
	for (int i = 0; i < 2; i++) {
		assert_int_equal(masters_ask_one(operator_.masters, api, "AddJob", &q.base,
						 &larder__v1__add_job_reply__descriptor, CALL_NS, &reply,
						 NULL),
				 0);
		job[i] = ((const Larder__V1__AddJobReply *)(const void *)reply)->job;
		protobuf_c_message_free_unpacked(reply, NULL);
	}
	assert_int_equal(job[0], job[1]);
	/* Another's request would take the number of the next, which would then pass for done. */
	struct caller person = caller_new("spiffe://larder.example/client/o");
	id.number = 2;
	assert_int_equal(masters_ask_one(person.masters, api, "AddJob", &q.base,
					 &larder__v1__add_job_reply__descriptor, CALL_NS, &reply, NULL),
			 -ERR_SESSION_ENDED);
	caller_free(&person);
	id.session = 1u << 30;
	assert_int_equal(masters_ask_one(operator_.masters, api, "AddJob", &q.base,
					 &larder__v1__add_job_reply__descriptor, CALL_NS, &reply, NULL),
			 -ERR_SESSION_ENDED);
	list.dataset = full;
	assert_int_equal(ASK(&n1, "ListJobs", list_jobs_reply, &list, &jobs), 0);
	assert_int_equal(jobs->n_jobs, 1);
	assert_int_equal(jobs->jobs[0]->job, job[0]);
	assert_int_equal(jobs->jobs[0]->state, LARDER__V1__JOB_PROGRESS__STATE__RUNNING);
	assert_string_equal(jobs->jobs[0]->spec->dataset, "jobs");
	FREE(jobs);
	FREE(session);
}

/* Tells as @c that its share of @job has ended, and with that incarnation that it lives. */
static void tell_done(const struct caller *c, uint64_t incarnation, char *dataset, uint64_t job,
		      uint64_t eligibility)
{
	Larder__V1__HeartbeatRequest beat = LARDER__V1__HEARTBEAT_REQUEST__INIT;
	Larder__V1__JobShare share = LARDER__V1__JOB_SHARE__INIT, *shares[] = {&share};
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__HeartbeatReply *reply;

	p.state = LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	p.objects_done = p.objects_total = 5;
	share.dataset = dataset;
	share.job = job;
	share.eligibility = eligibility;
	share.progress = &p;
	beat.incarnation = incarnation;
	beat.n_jobs = 1;
	beat.jobs = shares;
	assert_int_equal(ASK(c, "Heartbeat", heartbeat_reply, &beat, &reply), 0);
	FREE(reply);
}

static Larder__V1__ClusterJob *first_job(char *dataset, Larder__V1__ListJobsReply **ret)
{
	Larder__V1__ListJobsRequest q = LARDER__V1__LIST_JOBS_REQUEST__INIT;

	q.dataset = dataset;
	assert_int_equal(ASK(&n1, "ListJobs", list_jobs_reply, &q, ret), 0);
	assert_int_equal((*ret)->n_jobs, 1);
	return (*ret)->jobs[0];
}

static uint64_t eligibility_now(void)
{
	Larder__V1__NodesRequest all = LARDER__V1__NODES_REQUEST__INIT;
	Larder__V1__NodesReply *reply;
	uint64_t sum = 0;

	assert_int_equal(ASK(&n1, "Nodes", nodes_reply, &all, &reply), 0);
	for (size_t i = 0; i < reply->n_nodes; i++)
		sum += reply->nodes[i]->live ? eligibility_hash(reply->nodes[i]->id, reply->nodes[i]->info)
					     : 0;
	FREE(reply);
	return sum;
}

/* For polling: whether a node's progress counts, or does not, as @wanted. Fails after a minute of waiting in all. */
static bool is_counted(char *dataset, bool wanted)
{
	static int polls;
	Larder__V1__ListJobsReply *list;
	bool holds = (first_job(dataset, &list)->nodes > 0) == wanted;

	FREE(list);
	assert_true(++polls < 3000);
	if (!holds)
		usleep(20000);
	return holds;
}

static void check_that_a_drain_voids_progress(uint64_t incarnation, char *dataset, uint64_t job)
{
	Larder__V1__RegisterRequest q = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;
	Larder__V1__RegisterReply *reply;
	uint64_t before = eligibility_now();

	do
		tell_done(&n1, incarnation, dataset, job, before);
	while (!is_counted(dataset, true));
	info.protocol = PROTOCOL_CURRENT;
	info.draining = true;
	q.info = &info;
	q.instance = 21;
	q.capacity_bytes = 1000;
	q.clock_ns = clock_wall_ns();
	assert_int_equal(ASK(&n2, "RegisterNode", register_reply, &q, &reply), 0);
	FREE(reply);
	do
		tell_done(&n1, incarnation, dataset, job, before);
	while (!is_counted(dataset, false));
}

/* Both nodes have registered above. */
static void a_load_ends_when_all_nodes_are_done(void **state)
{
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	char namespace_[] = "vision", name[] = "loaded", full[] = "vision/loaded";
	Larder__V1__RegisterReply *one, *two;
	Larder__V1__ListJobsReply *list;
	Larder__V1__AddJobReply *job;

	assert_int_equal(put_dataset("loaded", 1, NULL), 0);
	assert_int_equal(join(&n1, 12, 0, &one), 0);
	assert_int_equal(join(&n2, 21, 0, &two), 0);
	spec.kind = LARDER__V1__JOB_SPEC__KIND__LOAD;
	spec.namespace_ = namespace_;
	spec.dataset = name;
	q.spec = &spec;
	assert_int_equal(ASK(&operator_, "AddJob", add_job_reply, &q, &job), 0);
	check_that_a_drain_voids_progress(one->incarnation, full, job->job);
	FREE(two);
	assert_int_equal(join(&n2, 21, 0, &two), 0);
	do
		tell_done(&n1, one->incarnation, full, job->job, eligibility_now());
	while (!is_counted(full, true));
	const Larder__V1__ClusterJob *is = first_job(full, &list);
	assert_int_equal(is->nodes, 1);
	assert_int_equal(is->result->objects_done, 5);
	assert_int_equal(is->state, LARDER__V1__JOB_PROGRESS__STATE__RUNNING);
	FREE(list);
	tell_done(&n2, two->incarnation, full, job->job, 0);
	int64_t until_ns = clock_mono_ns() + CALL_NS;
	while (first_job(full, &list)->state == LARDER__V1__JOB_PROGRESS__STATE__RUNNING &&
	       clock_mono_ns() < until_ns)
		FREE(list);
	assert_int_equal(list->jobs[0]->state, LARDER__V1__JOB_PROGRESS__STATE__COMPLETE);
	assert_int_equal(list->jobs[0]->result->objects_done, 10);
	FREE(list);
	FREE(job);
	FREE(one);
	FREE(two);
}

static void a_schedule_begins_jobs(void **state)
{
	Larder__V1__PutScheduleRequest q = LARDER__V1__PUT_SCHEDULE_REQUEST__INIT;
	Larder__V1__SchedulesRequest ask = LARDER__V1__SCHEDULES_REQUEST__INIT;
	Larder__V1__DeleteScheduleRequest drop = LARDER__V1__DELETE_SCHEDULE_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	char namespace_[] = "vision", name[] = "timed", full[] = "vision/timed", hourly[] = "hourly";
	Larder__V1__SchedulesReply *reply = NULL;
	Larder__V1__Empty *put;

	assert_int_equal(put_dataset("timed", 1, NULL), 0);
	spec.kind = LARDER__V1__JOB_SPEC__KIND__SYNC;
	spec.namespace_ = namespace_;
	spec.dataset = name;
	q.spec = &spec;
	q.name = drop.name = hourly;
	q.every_ns = 3600 * NS_PER_S;
	q.first_ns = clock_wall_ns();
	assert_int_equal(ASK(&operator_, "PutSchedule", empty, &q, &put), 0);
	FREE(put);
	ask.dataset = drop.dataset = full;
	int64_t until_ns = clock_mono_ns() + CALL_NS;
	do {
		if (reply)
			FREE(reply);
		assert_int_equal(ASK(&n1, "Schedules", schedules_reply, &ask, &reply), 0);
		assert_int_equal(reply->n_schedules, 1);
	} while (!reply->schedules[0]->job && clock_mono_ns() < until_ns);
	assert_true(reply->schedules[0]->job > 0 && reply->schedules[0]->next_ns > clock_wall_ns());
	FREE(reply);
	assert_int_equal(ASK(&operator_, "DeleteSchedule", empty, &drop, &put), 0);
	FREE(put);
	assert_int_equal(ASK(&operator_, "DeleteSchedule", empty, &drop, &put), -ENOENT);
}

static struct masters_watch *watch_from(uint64_t cluster, uint64_t revision)
{
	Larder__V1__WatchRequest q = LARDER__V1__WATCH_REQUEST__INIT;
	struct masters_watch *w = NULL;

	q.cluster = cluster;
	q.revision = revision;
	q.datasets = q.quotas = true;
	assert_int_equal(masters_watch_new(n1.masters, &q, &w), 0);
	return w;
}

/* Waits until @name is told, and says whether all was told from the beginning. */
static bool hears_of(struct masters_watch *w, const char *name, uint64_t version,
		     Larder__V1__Changes *ret_last)
{
	bool everything = false, found = false;

	while (!found || !ret_last->revision) {
		Larder__V1__Changes *c;
		assert_int_equal(masters_watch_next(w, &c, &why), 0);
		everything = everything || c->everything;
		for (size_t i = 0; i < c->n_datasets; i++) {
			const Larder__V1__KeptDataset *d = c->datasets[i];
			if (strcmp(d->name, name) == 0 && (d->newest ? d->newest->version : 0) == version)
				found = true;
		}
		for (size_t i = 0; i < c->n_datasets_gone; i++)
			found = found || strcmp(c->datasets_gone[i], name) == 0;
		ret_last->cluster = c->cluster;
		ret_last->revision = c->revision;
		larder__v1__changes__free_unpacked(c, NULL);
	}
	return everything;
}

static void a_watcher_hears_all_and_then_what_changes(void **state)
{
	Larder__V1__DeleteDatasetRequest drop = LARDER__V1__DELETE_DATASET_REQUEST__INIT;
	char name[] = "vision/watched";
	Larder__V1__Changes last = LARDER__V1__CHANGES__INIT;
	Larder__V1__Empty *reply;

	assert_int_equal(put_dataset("watched", 1, NULL), 0);
	struct masters_watch *w = watch_from(0, 0);
	assert_true(hears_of(w, name, 0, &last));
	assert_int_equal(build(&n1, name, 0), 1);
	assert_false(hears_of(w, name, 1, &last));
	(void)masters_watch_free(w);

	assert_int_equal(build(&n1, name, 1), 2);
	w = watch_from(last.cluster, last.revision); /* goes on from there */
	assert_false(hears_of(w, name, 2, &last));
	drop.dataset = name;
	assert_int_equal(ASK(&operator_, "DeleteDataset", empty, &drop, &reply), 0);
	FREE(reply);
	last.revision = 0;
	assert_false(hears_of(w, name, UINT64_MAX, &last));
	(void)masters_watch_free(w);

	w = watch_from(last.cluster + 1, last.revision); /* of another cluster */
	assert_true(hears_of(w, "vision/heads", 2, &last));
	(void)masters_watch_free(w);
}

/* No state that is kept has the dataset: they are seconds apart. */
static void a_watcher_that_comes_back_misses_a_deletion(void **state)
{
	Larder__V1__DeleteDatasetRequest drop = LARDER__V1__DELETE_DATASET_REQUEST__INIT;
	Larder__V1__Changes last = LARDER__V1__CHANGES__INIT;
	char name[] = "vision/brief";
	Larder__V1__Changes *c;
	Larder__V1__Empty *reply;

	assert_int_equal(put_dataset("before-brief", 1, NULL), 0);
	struct masters_watch *w = watch_from(0, 0);
	(void)hears_of(w, "vision/before-brief", 0, &last);
	assert_int_equal(put_dataset("brief", 1, NULL), 0);
	(void)hears_of(w, name, 0, &last);
	(void)masters_watch_free(w);
	drop.dataset = name;
	assert_int_equal(ASK(&operator_, "DeleteDataset", empty, &drop, &reply), 0);
	FREE(reply);
	w = watch_from(last.cluster, last.revision);
	assert_int_equal(masters_watch_next(w, &c, &why), 0);
	assert_true(c->everything || c->n_datasets_gone == 1);
	FREE(c);
	(void)masters_watch_free(w);
}

/* Adds a job of 200 kB to the dataset "zz-large"; its number. */
static uint64_t add_large_job(void)
{
	static char glob[200], *globs[1000];
	char namespace_[] = "vision", name[] = "zz-large";
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	Larder__V1__AddJobReply *reply;

	memset(glob, 'x', sizeof glob - 1);
	for (size_t i = 0; i < LENGTH(globs); i++)
		globs[i] = glob;
	spec.kind = LARDER__V1__JOB_SPEC__KIND__SYNC;
	spec.namespace_ = namespace_;
	spec.dataset = name;
	spec.n_globs = LENGTH(globs);
	spec.globs = globs;
	q.spec = &spec;
	assert_int_equal(ASK(&operator_, "AddJob", add_job_reply, &q, &reply), 0);
	uint64_t job = reply->job;
	FREE(reply);
	return job;
}

/* Two jobs fill a message, and behind them there is nothing that the watcher wants to hear. */
static void a_watcher_hears_when_everything_was_told(void **state)
{
	Larder__V1__WatchRequest wants = LARDER__V1__WATCH_REQUEST__INIT;
	struct masters_watch *w = NULL;
	Larder__V1__Changes *c;
	size_t jobs = 0;
	uint64_t revision = 0;

	assert_int_equal(put_dataset("zz-large", 1, NULL), 0);
	for (int i = 0; i < 2; i++)
		(void)add_large_job();
	wants.jobs = true;
	assert_int_equal(masters_watch_new(n1.masters, &wants, &w), 0);
	/* If the master left that to its next heartbeat, the revision would come with a later job. */
	for (uint64_t later = 0; !revision;) {
		assert_int_equal(masters_watch_next(w, &c, &why), 0);
		later = later ? later : add_large_job();
		for (size_t i = 0; i < c->n_jobs; i++)
			assert_int_not_equal(c->jobs[i]->job, later);
		jobs += c->n_jobs;
		revision = c->revision;
		larder__v1__changes__free_unpacked(c, NULL);
	}
	assert_true(jobs >= 2);
	(void)masters_watch_free(w);
}

#define PASSING_JOBS 400u

/* Jobs that come and go while a watcher does not read are kept for it nowhere: it hears of those that are left. */
static void a_watcher_that_does_not_read_has_no_backlog(void **state)
{
	Larder__V1__WatchRequest wants = LARDER__V1__WATCH_REQUEST__INIT;
	Larder__V1__EndJobRequest end = LARDER__V1__END_JOB_REQUEST__INIT;
	Larder__V1__JobProgress result = LARDER__V1__JOB_PROGRESS__INIT;
	char name[] = "vision/zz-large";
	struct masters_watch *w = NULL;
	Larder__V1__Changes *c;
	size_t told = 0;

	assert_int_equal(put_dataset("zz-large", 1, NULL), 0);
	wants.jobs = true;
	assert_int_equal(masters_watch_new(n1.masters, &wants, &w), 0);
	assert_int_equal(masters_watch_next(w, &c, &why), 0);
	FREE(c);
	result.state = LARDER__V1__JOB_PROGRESS__STATE__CANCELLED;
	end.dataset = name;
	end.result = &result;
	for (uint32_t i = 0; i < PASSING_JOBS; i++) {
		end.job = add_large_job();
		assert_int_equal(masters_tell(operator_.masters, "EndJob", &end.base, CALL_NS, &why), 0);
	}
	for (bool has_last = false; !has_last;) {
		assert_int_equal(masters_watch_next(w, &c, &why), 0);
		assert_false(c->everything);
		told += c->n_jobs;
		for (size_t i = 0; i < c->n_jobs; i++)
			has_last =
				has_last || (c->jobs[i]->job == end.job && c->jobs[i]->state == result.state);
		FREE(c);
	}
	print_message("it was told of %zu jobs\n", told);
	assert_true(told < PASSING_JOBS * 3 / 4); /* those that are kept, and what gRPC and TCP hold */
	(void)masters_watch_free(w);
}

#define WATCHERS 500u

/* The next message of @s; its revision, or 0 where it has none. */
static uint64_t next_revision(struct rpc_stream *s, size_t *ret_datasets)
{
	ProtobufCMessage *m;

	assert_int_equal(rpc_stream_next(s, &m, &why), 1);
	const Larder__V1__Changes *c = (const void *)m;
	uint64_t revision = c->revision;
	*ret_datasets = c->n_datasets;
	protobuf_c_message_free_unpacked(m, NULL);
	return revision;
}

static void hundreds_of_watchers_hear_at_once(void **state)
{
	static struct rpc_stream *streams[WATCHERS];
	Larder__V1__WatchRequest q = LARDER__V1__WATCH_REQUEST__INIT;
	Larder__V1__Changes last = LARDER__V1__CHANGES__INIT;
	struct rpc_client *c[WATCHERS / 100]; /* a connection has 128 calls at once */
	size_t datasets = 0;

	assert_int_equal(put_dataset("first", 1, NULL), 0);
	struct masters_watch *w = watch_from(0, 0);
	assert_true(hears_of(w, "vision/first", 0, &last));
	(void)masters_watch_free(w);
	q.datasets = true;
	q.cluster = last.cluster;
	q.revision = last.revision;
	for (size_t i = 0; i < LENGTH(c); i++)
		assert_int_equal(rpc_client_new_secure(api, n1.tls, TLS_MASTER, &c[i], NULL), 0);
	for (uint32_t i = 0; i < WATCHERS; i++)
		assert_int_equal(rpc_stream_open(c[i % LENGTH(c)], "/larder.v1.Master/Watch", &q.base,
						 &larder__v1__changes__descriptor, 4 * CALL_NS, false,
						 &streams[i], NULL),
				 0);
	for (uint32_t i = 0; i < WATCHERS; i++) /* each hears that it has missed nothing */
		assert_true(next_revision(streams[i], &datasets) >= last.revision && datasets == 0);
	int64_t began_ns = clock_mono_ns();
	assert_int_equal(put_dataset("second", 1, NULL), 0);
	for (uint32_t i = 0; i < WATCHERS; i++)
		for (datasets = 0; datasets == 0;)
			assert_true(next_revision(streams[i], &datasets) > 0);
	print_message("%u watchers heard of a change within %lld ms\n", WATCHERS,
		      (long long)((clock_mono_ns() - began_ns) / NS_PER_MS));
	for (uint32_t i = 0; i < WATCHERS; i++)
		(void)rpc_stream_free(streams[i]);
	for (size_t i = 0; i < LENGTH(c); i++)
		(void)rpc_client_free(c[i]);
}

static void quotas_come_back_as_they_were_put(void **state)
{
	char team[] = "team", lab[] = "lab", a[] = "vision", b[] = "audio", c[] = "speech";
	char *first[] = {a, b}, *second[] = {c};
	Larder__V1__Quota q1 = LARDER__V1__QUOTA__INIT, q2 = LARDER__V1__QUOTA__INIT, *list[] = {&q1, &q2};
	Larder__V1__Quotas all = LARDER__V1__QUOTAS__INIT;
	Larder__V1__PutQuotasRequest q = LARDER__V1__PUT_QUOTAS_REQUEST__INIT;
	Larder__V1__Changes *told;
	Larder__V1__Empty *reply;

	q1.name = team;
	q1.n_namespaces = 2;
	q1.namespaces = first;
	q1.limit_bytes = 500;
	q2.name = lab;
	q2.n_namespaces = 1;
	q2.namespaces = second;
	q2.floor_bytes = 7;
	all.generation = 3;
	all.n_quotas = 2;
	all.quotas = list;
	q.quotas = &all;
	assert_int_equal(ASK(&operator_, "PutQuotas", empty, &q, &reply), 0);
	FREE(reply);
	struct masters_watch *w = watch_from(0, 0);
	assert_int_equal(masters_watch_next(w, &told, NULL), 0);
	assert_int_equal(told->quotas->generation, 3);
	assert_int_equal(told->quotas->n_quotas, 2);
	assert_string_equal(told->quotas->quotas[0]->name, "lab");
	assert_int_equal(told->quotas->quotas[0]->floor_bytes, 7);
	assert_int_equal(told->quotas->quotas[1]->n_namespaces, 2);
	assert_string_equal(told->quotas->quotas[1]->namespaces[0], "audio");
	larder__v1__changes__free_unpacked(told, NULL);
	(void)masters_watch_free(w);
}

/* More than fit into one answer; a watcher gets them in pieces. */
static void long_lists_come_in_pages(void **state)
{
	Larder__V1__DatasetsRequest q = LARDER__V1__DATASETS_REQUEST__INIT;
	Larder__V1__DatasetsReply *page;
	char name[64], after[160] = "";
	size_t count = 0, pages = 0;
	bool more = true;

	for (uint32_t i = 0; i < 510; i++) {
		(void)snprintf(name, sizeof name, "page-%04u", i);
		assert_int_equal(put_dataset(name, 1, NULL), 0);
	}
	q.after = after;
	while (more) {
		assert_int_equal(ASK(&n1, "Datasets", datasets_reply, &q, &page), 0);
		for (size_t i = 0; i < page->n_datasets; i++) {
			assert_true(strcmp(after, page->datasets[i]->name) < 0);
			(void)snprintf(after, sizeof after, "%s", page->datasets[i]->name);
			count += strncmp(after, "vision/page-", 12) == 0;
		}
		more = page->more;
		pages++;
		FREE(page);
	}
	assert_int_equal(count, 510);
	assert_true(pages > 1);
}

static int put_grant(const struct caller *c, unsigned number, uint64_t generation, char *to)
{
	Larder__V1__PutGrantRequest q = LARDER__V1__PUT_GRANT_REQUEST__INIT;
	Larder__V1__Grant g = LARDER__V1__GRANT__INIT;
	char namespace_[16], name[16], *all[200];

	(void)snprintf(namespace_, sizeof namespace_, "ns-%u", number / 10);
	(void)snprintf(name, sizeof name, "g.%u", number % 10);
	for (size_t i = 0; i < LENGTH(all); i++)
		all[i] = to;
	g.namespace_ = namespace_;
	g.name = name;
	g.generation = generation;
	g.dataset = (char[]){"set"};
	g.to = all;
	g.n_to = LENGTH(all);
	q.grant = &g;
	return masters_tell(c->masters, "PutGrant", &q.base, CALL_NS, &why);
}

static void grants_come_back_in_pages_as_they_were_put(void **state)
{
	Larder__V1__GrantsRequest q = LARDER__V1__GRANTS_REQUEST__INIT;
	Larder__V1__DeleteGrantRequest gone = LARDER__V1__DELETE_GRANT_REQUEST__INIT;
	Larder__V1__GrantsReply *first, *second;
	char to[256];

	(void)snprintf(to, sizeof to, "other/%060d.%060d.%060d.%060d", 1, 2, 3, 4);
	for (unsigned i = 0; i < 25; i++)
		assert_int_equal(put_grant(&operator_, i, 2, to), 0);
	assert_int_equal(put_grant(&operator_, 0, 1, to), -ESTALE);
	assert_int_equal(put_grant(&operator_, 0, 3, (char[]){"other/"}), -EINVAL);
	assert_int_equal(put_grant(&n1, 0, 3, to), -EACCES);
	gone.namespace_ = (char[]){"ns-0"};
	gone.name = (char[]){"g.0"};
	assert_int_equal(masters_tell(n1.masters, "DeleteGrant", &gone.base, CALL_NS, NULL), -EACCES);
	assert_int_equal(masters_tell(operator_.masters, "DeleteGrant", &gone.base, CALL_NS, NULL), 0);
	assert_int_equal(masters_tell(operator_.masters, "DeleteGrant", &gone.base, CALL_NS, NULL), -ENOENT);
	assert_int_equal(ASK(&operator_, "Grants", grants_reply, &q, &first), 0);
	const Larder__V1__Grant *g = first->grants[0];
	assert_true(first->more && g->generation == 2 && g->n_to == 200);
	assert_string_equal(g->name, "g.1");
	assert_string_equal(g->dataset, "set");
	assert_string_equal(g->to[199], to);
	q.after_namespace = first->grants[first->n_grants - 1]->namespace_;
	q.after_name = first->grants[first->n_grants - 1]->name;
	assert_int_equal(ASK(&operator_, "Grants", grants_reply, &q, &second), 0);
	assert_true(!second->more && first->n_grants + second->n_grants == 24);
	FREE(first);
	FREE(second);
}

static int set_revoked(const struct caller *c, const char *holder, bool revoked)
{
	Larder__V1__RevokeRequest q = LARDER__V1__REVOKE_REQUEST__INIT;

	q.holder = (char *)(uintptr_t)holder;
	q.readmit = !revoked;
	return masters_tell(c->masters, "Revoke", &q.base, CALL_NS, &why);
}

static int ask_group(const struct caller *c)
{
	Larder__V1__Empty q = LARDER__V1__EMPTY__INIT;
	Larder__V1__GroupReply *g;
	int r = ASK(c, "Group", group_reply, &q, &g);

	if (!r)
		FREE(g);
	return r;
}

static void who_is_revoked_hears_nothing_more_and_others_learn_of_it(void **state)
{
	struct caller thief = caller_new("spiffe://larder.example/node/thief");
	const struct tls_name name = tls_self(thief.tls);
	Larder__V1__WatchRequest wants = LARDER__V1__WATCH_REQUEST__INIT;
	struct masters_watch *w = NULL;
	Larder__V1__Changes *c;

	wants.datasets = true;
	assert_int_equal(masters_watch_new(thief.masters, &wants, &w), 0);
	for (uint64_t revision = 0; !revision; FREE(c)) {
		assert_int_equal(masters_watch_next(w, &c, NULL), 0);
		revision = c->revision;
	}
	assert_int_equal(set_revoked(&n1, "node/thief", true), -EACCES);
	assert_int_equal(set_revoked(&operator_, "thief", true), -EINVAL);
	assert_int_equal(set_revoked(&operator_, "operator/o", true), -EINVAL);
	assert_int_equal(set_revoked(&operator_, "master/1", true), -EBUSY);
	assert_non_null(strstr(why.text, "larder master remove 1"));
	assert_int_equal(set_revoked(&operator_, "node/thief", true), 0);
	assert_int_equal(put_dataset("after-the-theft", 1, NULL), 0);
	int r;
	for (; (r = masters_watch_next(w, &c, &why)) == 0; FREE(c)) /* signs of life from before */
		assert_int_equal(c->n_datasets, 0);
	assert_int_equal(r, -EACCES);
	assert_int_equal(ask_group(&thief), -EACCES);
	assert_non_null(strstr(why.text, "client node/thief is revoked"));
	assert_true(ask_group(&n1) == 0 && tls_is_revoked(n1.tls, &name));

	assert_int_equal(set_revoked(&operator_, "node/thief", false), 0);
	assert_int_equal(set_revoked(&operator_, "node/thief", false), -ENOENT);
	assert_int_equal(ask_group(&thief), 0);
	assert_true(ask_group(&n1) == 0 && !tls_is_revoked(n1.tls, &name));
	(void)masters_watch_free(w);
	caller_free(&thief);
}

/* The last one: its review is still under way when the master ends. */
static void the_client_leaves_a_master_its_time_for_a_review(void **state)
{
	Larder__V1__AuthorizeRequest q = LARDER__V1__AUTHORIZE_REQUEST__INIT;
	ProtobufCMessage *reply;
	struct tcp_info info;

	q.dataset = (char[]){"vision/set"};
	q.token = (char[]){"a.b.c"};
	assert_int_equal(masters_ask(n1.masters, "Authorize", &q.base,
				     &larder__v1__authorize_reply__descriptor, 5 * NS_PER_S / 2, &reply,
				     NULL),
			 -ETIMEDOUT);
	/* Of a socket that listens, these are the connections that wait. */
	assert_int_equal(getsockopt(api_server.fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info}),
			 0);
	assert_true(info.tcpi_unacked <= 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(heads_move_by_compare_and_set),
		cmocka_unit_test(a_node_without_a_protocol_is_refused),
		cmocka_unit_test(a_second_live_process_of_a_node_is_refused),
		cmocka_unit_test(a_clock_that_is_off_is_told),
		cmocka_unit_test(homes_are_those_that_nodes_compute),
		cmocka_unit_test(each_may_ask_what_is_theirs),
		cmocka_unit_test(a_long_name_ends_the_master),
		cmocka_unit_test(a_request_that_is_sent_again_is_done_once),
		cmocka_unit_test(a_load_ends_when_all_nodes_are_done),
		cmocka_unit_test(a_schedule_begins_jobs),
		cmocka_unit_test(a_watcher_hears_all_and_then_what_changes),
		cmocka_unit_test(a_watcher_that_comes_back_misses_a_deletion),
		cmocka_unit_test(a_watcher_hears_when_everything_was_told),
		cmocka_unit_test(hundreds_of_watchers_hear_at_once),
		cmocka_unit_test(a_watcher_that_does_not_read_has_no_backlog),
		cmocka_unit_test(quotas_come_back_as_they_were_put),
		cmocka_unit_test(long_lists_come_in_pages),
		cmocka_unit_test(grants_come_back_in_pages_as_they_were_put),
		cmocka_unit_test(who_is_revoked_hears_nothing_more_and_others_learn_of_it),
		cmocka_unit_test(the_client_leaves_a_master_its_time_for_a_review),
	};

	return cmocka_run_group_tests(tests, start, stop);
}
