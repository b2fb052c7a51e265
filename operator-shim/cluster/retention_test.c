/* The replacement of an unused writable Dataset, with a real master. The test writes the statuses in place of an API server. */
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>

#include "common/dataset/features.h"
#include "common/master/data_groups.h"
#include "common/master/test_master.h"
#include "common/namespace/messages.h"
#include "operator-shim/cluster/internal.h"
#include "operator-shim/deletion.h"

static char dir[64], name[] = "default/d";
static struct test_master master;
static struct test_caller node;
static struct controller c;
static cJSON *object;
static uint64_t changes;

static int64_t has_lease(void *ctx)
{
	return TEST_MASTER_NS;
}

static void start_operator(void)
{
	c.teller = teller_free(c.teller);
	c.reconcile = reconcile_free(c.reconcile);
	assert_int_equal(reconcile_new(&c.reconcile), 0);
	assert_int_equal(teller_new(c.masters, NULL, c.reconcile, 1, &c.teller), 0);
	teller_asks_first(c.teller, has_lease, NULL, &c);
	teller_set_guard(c.teller, &retention_guard);
}

static void register_node(void)
{
	Larder__V1__RegisterRequest q = LARDER__V1__REGISTER_REQUEST__INIT;
	Larder__V1__NodeInfo info = LARDER__V1__NODE_INFO__INIT;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;

	info.protocol = PROTOCOL_CURRENT;
	q.info = &info;
	q.instance = q.capacity_bytes = 1;
	assert_int_equal(masters_ask(node.masters, "RegisterNode", &q.base,
				     &larder__v1__register_reply__descriptor, TEST_MASTER_NS, &reply, NULL),
			 0);
}

/* Takes @status. */
static void write_status(cJSON *status)
{
	char version[24];

	(void)snprintf(version, sizeof version, "%llu", (unsigned long long)++changes);
	object = kube_json_free(object);
	object = json_make(
		"{'metadata': {'namespace': 'default', 'name': 'd', 'uid': 'u', 'resourceVersion': $s},"
		" 'spec': {'write': {}}}",
		version);
	assert_true(json_put(object, "status", status));
	assert_int_equal(store_put(c.store, KIND_DATASET, object, false), 0);
}

static void apply(const char *bucket)
{
	struct dataset_file *f;
	char text[256];

	(void)snprintf(
		text, sizeof text,
		"{apiVersion: larder.dev/v1alpha1, kind: Dataset, metadata: {name: d}, spec: {write: {mode: WriteBack},"
		" sources: [{s3: {bucket: %s}, anonymous: true}]}}",
		bucket);
	assert_int_equal(dataset_file_parse("f", text, strlen(text), &f, NULL), 0);
	assert_int_equal(reconcile_file(c.reconcile, "f", f, ++changes, NULL), 0);
	(void)reconcile_identify(c.reconcile, "default", "d", "u");
}

static uint64_t namespace_id(void)
{
	struct written_dataset found;

	assert_int_equal(deletion_look_up(c.masters, name, TEST_MASTER_NS, &found, NULL), 0);
	return found.namespace_id;
}

/* A round of the teller. Returns the code of its refusal, or 0. */
static int tell(void)
{
	(void)teller_run(c.teller, true, clock_mono_ns());
	const struct err *refusal = reconcile_refusal(c.reconcile, "default", "d");
	assert_false(refusal && refusal->code == -ENODATA); /* MetadataLost */
	return refusal ? refusal->code : 0;
}

/* What the reconciler of Datasets does about status.metadataId. Returns whether the masters have the spec. */
static bool update_status(void)
{
	struct work w = {.key = key_of_dataset(name), .dataset = "default/d", .object = object};
	bool is_told = reconcile_has_told(c.reconcile, "default", "d");
	struct status s;

	status_init(&s, object, clock_wall_ns());
	retention_follow_replacement(&c, &w, &s);
	if (is_told)
		retention_record(&s, namespace_id());
	cJSON *status = cJSON_Duplicate(s.json, true);
	status_done(&s);
	write_status(status);
	return is_told;
}

static void settle(void)
{
	TEST_UNTIL(((void)tell(), update_status()));
}

static uint64_t recorded_id(void)
{
	return strtoull(json_text(object, "status.metadataId"), NULL, 16);
}

static void make_directory(void)
{
	Larder__V1__DataGroupRequest call = LARDER__V1__DATA_GROUP_REQUEST__INIT;
	Larder__V1__DataGroupReply *reply = NULL;
	NsInode attributes = {NS_INIT(inode), .mode = S_IFDIR | 0755};
	char path[] = "a", sender[] = "n1";
	NsRequest q = {NS_INIT(request), .op = NS_OP(CREATE),       .node = sender, .inode = 1,
		       .path = path,     .attributes = &attributes, .client = 1,    .client_sequence = 1};
	uint8_t bytes[256];

	call.namespace_id = namespace_id();
	call.mutation = true;
	call.request = (ProtobufCBinaryData){protobuf_c_message_pack(&q.base, bytes), bytes};
	assert_int_equal(
		masters_ask_data_group(node.masters, "CallNamespace", &call, TEST_MASTER_NS, &reply, NULL),
		0);
	larder__v1__data_group_reply__free_unpacked(reply, NULL);
}

static int setup(void **state)
{
	(void)snprintf(dir, sizeof dir, "/tmp/larder-test-XXXXXX");
	CHECK(mkdtemp(dir));
	test_master_init(&master, dir);
	test_caller_init(&master, TLS_NODE, "n1", &node);
	c.masters = master.operator_.masters;
	assert_int_equal(store_new(&c.store), 0);
	start_operator();
	(void)teller_run(c.teller, false, clock_mono_ns());
	register_node();
	write_status(cJSON_CreateObject());
	apply("mistyped");
	settle();
	apply("right");
	TEST_UNTIL(tell() == -EEXIST);
	return 0;
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	return remove(path);
}

static int teardown(void **state)
{
	c.teller = teller_free(c.teller);
	c.reconcile = reconcile_free(c.reconcile);
	c.store = store_free(c.store);
	object = kube_json_free(object);
	test_caller_done(&node);
	test_master_done(&master);
	return nftw(dir, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

static void a_corrected_bucket_gets_a_new_namespace(void **state)
{
	uint64_t first = recorded_id();

	assert_int_equal(tell(), -EEXIST);
	assert_int_equal(namespace_id(), first); /* until the status has let go of it */
	settle();
	assert_true(recorded_id() && recorded_id() != first);
}

static void a_new_operator_finishes_the_replacement(void **state)
{
	uint64_t first = recorded_id();

	(void)update_status();
	assert_int_equal(deletion_seal(c.masters, name, TEST_MASTER_NS, NULL), 0);
	start_operator();
	apply("right");
	settle();
	assert_true(recorded_id() && recorded_id() != first);
}

static void a_spec_that_is_changed_back_meanwhile_is_put_again(void **state)
{
	(void)update_status();
	TEST_UNTIL(((void)tell(), !namespace_id()));
	apply("mistyped");
	settle();
	assert_true(recorded_id());
}

static void a_first_write_keeps_the_namespace_and_its_record(void **state)
{
	uint64_t first = recorded_id();

	(void)update_status();
	make_directory();
	assert_int_equal(deletion_run_if_unused(c.masters, name, TEST_MASTER_NS, NULL), -ENOTEMPTY);
	TEST_UNTIL(tell() == -ERR_CONFLICT);
	assert_false(update_status());
	assert_int_equal(namespace_id(), first);
	assert_int_equal(recorded_id(), first);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_corrected_bucket_gets_a_new_namespace),
		TEST(a_new_operator_finishes_the_replacement),
		TEST(a_spec_that_is_changed_back_meanwhile_is_put_again),
		TEST(a_first_write_keeps_the_namespace_and_its_record),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
