/* Datasets as they are told, found, deleted and remembered. */
#include <errno.h>
#include <sys/mman.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/worker/test_node.h"

static int setup(void **state)
{
	struct test_node *t = test_node_new();

	test_datasets_start(t);
	*state = t;
	return 0;
}

static int teardown(void **state)
{
	test_node_free(*state);
	return 0;
}

/* As after a kill: nothing but the node memory, the state folder and the tiers is left. */
static void restart(struct test_node *t)
{
	t->datasets = datasets_free(t->datasets);
	test_datasets_start(t);
}

static void add_name(void *ctx, struct node_dataset *d)
{
	snprintf((char *)ctx + strlen(ctx), 200 - strlen(ctx), "%s ", node_dataset_name(d));
}

static void what_was_told_is_found_by_name_and_listed_in_order(void **state)
{
	struct test_node *t = *state;
	char names[200] = "";

	test_put_folder(t, "b", "data", 1);
	test_put_folder(t, "a", "other", 1);
	assert_null(datasets_find(t->datasets, "default/c"));
	assert_null(datasets_find(t->datasets, "b"));
	struct node_dataset *d = test_find(t, "default/a");
	assert_string_equal(node_dataset_name(d), "default/a");
	datasets_unref(d);
	datasets_each(t->datasets, add_name, names);
	assert_string_equal(names, "default/b default/a ");
}

static void a_number_is_not_given_out_twice_when_the_counter_wraps(void **state)
{
	struct test_node *t = *state;

	test_put_folder(t, "old", "data", 1);
	struct node_dataset *old = test_find(t, "default/old");
	t->datasets->next_number = node_dataset_number(old) + CACHE_DATASETS_MAX;
	test_put_folder(t, "young", "other", 1);
	struct node_dataset *young = test_find(t, "default/young");
	assert_int_not_equal(node_dataset_number(young), node_dataset_number(old));
	datasets_unref(young);
	datasets_unref(old);
}

static void an_older_generation_undoes_nothing(void **state)
{
	struct test_node *t = *state;
	struct node_dataset_access access;

	assert_int_equal(test_put(t, 5, NULL, TEST_DATASET "  access: {uid: 5}\n", "x", t->dir, "data"), 0);
	struct node_dataset *d = test_find(t, "default/x");
	assert_int_equal(test_put(t, 4, NULL, TEST_DATASET "  access: {uid: 4}\n", "x", t->dir, "data"), 0);
	node_dataset_access_get(d, &access);
	assert_int_equal(access.uid, 5);
	assert_int_equal(test_put(t, 6, NULL, TEST_DATASET "  access: {uid: 6}\n", "x", t->dir, "data"), 0);
	node_dataset_access_get(d, &access);
	assert_int_equal(access.uid, 6);
	datasets_unref(d);
}

static void a_wrong_message_is_refused_with_words(void **state)
{
	struct test_node *t = *state;
	Larder__V1__Dataset m = LARDER__V1__DATASET__INIT;
	struct err err = {0};

	m.namespace_ = (char[]){"default"};
	m.name = (char[]){"Not A Label"};
	assert_int_equal(datasets_put(t->datasets, &m, &err), -EINVAL);
	assert_true(err.text[0]);
}

static void a_deleted_dataset_is_gone_with_its_head_and_its_cached_bytes(void **state)
{
	struct test_node *t = *state;
	struct catalog_head head;
	struct err err = {0};

	test_file(t, "data/f", "hello", 5);
	test_put_folder(t, "x", "data", 1);
	struct node_dataset *d = test_find(t, "default/x");
	test_head(d);
	assert_int_equal(datasets_delete(t->datasets, "default", "x", &err), 0);
	assert_null(datasets_find(t->datasets, "default/x"));
	assert_int_equal(catalog_head_get(t->catalog, "default/x", &head), -ENOENT);
	const struct node_sync_request q = {.progress = test_go_on};
	struct node_sync done;
	assert_int_equal(node_dataset_sync(d, &q, &done, &err), -ENOENT); /* who still holds it is told */
	datasets_unref(d);
	assert_int_equal(datasets_delete(t->datasets, "default", "x", &err), -ENOENT);
	assert_string_equal(err.text, "there is no dataset default/x");
	restart(t);
	assert_null(datasets_find(t->datasets, "default/x"));
}

static void a_mounted_dataset_is_not_deleted(void **state)
{
	struct test_node *t = *state;
	struct err err = {0};

	test_put_folder(t, "x", "data", 1);
	struct node_dataset *d = test_find(t, "default/x");
	assert_int_equal(node_dataset_mount(d), 0);
	assert_int_equal(datasets_delete(t->datasets, "default", "x", &err), -EBUSY);
	node_dataset_unmount(d);
	datasets_unref(d);
	assert_int_equal(datasets_delete(t->datasets, "default", "x", &err), 0);
}

static void a_new_worker_knows_what_the_former_was_told_and_has_its_heads_at_once(void **state)
{
	struct test_node *t = *state;
	struct catalog_head before, after;

	test_file(t, "data/f", "hello", 5);
	test_put_folder(t, "x", "data", 7);
	test_put_folder(t, "y", "other", 1);
	struct node_dataset *d = test_find(t, "default/x");
	before = test_head(d);
	datasets_unref(d);
	restart(t);
	d = test_find(t, "default/x");
	assert_int_equal(node_dataset_head(d, &after, NULL), 0);
	assert_int_equal(after.version, before.version);
	assert_int_equal(hash256_compare(&after.root, &before.root), 0);
	datasets_unref(d);
	datasets_unref(test_find(t, "default/y"));
	/* Its generation too: an older spec is still an older one. */
	assert_int_equal(test_put(t, 6, NULL, TEST_DATASET "  access: {uid: 6}\n", "x", t->dir, "data"), 0);
	struct node_dataset_access access;
	d = test_find(t, "default/x");
	node_dataset_access_get(d, &access);
	assert_int_equal(access.uid, 0);
	datasets_unref(d);
}

static const char secret[] = "apiVersion: v1\nkind: Secret\nmetadata: {name: keys}\nstringData:\n"
			     "  AWS_ACCESS_KEY_ID: AKIA\n  AWS_SECRET_ACCESS_KEY: %s\n";
static const char secured[] =
	"apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: s}\nspec:\n  sources:\n"
	"    - mountPath: /\n      s3: {bucket: bucket, endpoint: \"http://127.0.0.1:9\", region: r}\n"
	"      secretRef: {name: keys}\n";

static void status_message(struct node_dataset *d, char *text, size_t len)
{
	Larder__V1__DatasetStatus *s;

	assert_int_equal(node_dataset_status(d, false, &s), 0);
	snprintf(text, len, "%s", s->message);
	larder__v1__dataset_status__free_unpacked(s, NULL);
}

static void a_dataset_waits_for_its_secret_and_goes_on_when_it_comes(void **state)
{
	struct test_node *t = *state;
	char text[600];

	assert_int_equal(test_put(t, 1, NULL, secured), 0);
	struct node_dataset *d = test_find(t, "default/s");
	status_message(d, text, sizeof text);
	assert_string_equal(text, "waiting for Secret default/keys");
	assert_int_equal(test_put(t, 1, NULL, secret, "first"), 0);
	status_message(d, text, sizeof text);
	assert_string_not_equal(text, "waiting for Secret default/keys");
	datasets_unref(d);
	restart(t); /* the secret is remembered as well */
	d = test_find(t, "default/s");
	status_message(d, text, sizeof text);
	assert_string_not_equal(text, "waiting for Secret default/keys");
	assert_int_equal(test_put(t, 1, NULL, secret, "second"), 0);
	datasets_unref(d);
}

static void the_next_dataset_does_not_find_the_secret_of_one_that_was_deleted(void **state)
{
	struct test_node *t = *state;
	char text[600];

	assert_int_equal(test_put(t, 1, NULL, secret, "first"), 0);
	assert_int_equal(test_put(t, 1, NULL, secured), 0);
	assert_int_equal(datasets_delete(t->datasets, "default", "s", NULL), 0);
	assert_int_equal(test_put(t, 2, NULL, secured), 0);
	CLEANUP(datasets_unref) struct node_dataset *d = test_find(t, "default/s");
	status_message(d, text, sizeof text);
	assert_string_equal(text, "waiting for Secret default/keys");
}

#ifndef LARDER_SANITIZE /* which takes minutes for a thousand datasets */
/* Replaces the node memory by a copy that cannot grow, as those of earlier releases. */
static void restart_with_sealed_memory(struct test_node *t)
{
	int fd = memfd_create("sealed", MFD_CLOEXEC | MFD_ALLOW_SEALING);

	t->datasets = datasets_free(t->datasets);
	assert_int_equal(fd_pwrite_full(fd, t->memory, sizeof *t->memory, 0), 0);
	assert_int_equal(fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL), 0);
	node_memory_unmap(t->memory);
	fd_close(t->memory_fd);
	t->memory_fd = fd;
	assert_int_equal(node_memory_map(fd, &t->memory, NULL), 0);
	test_datasets_start(t);
}

/* Adds a dataset with a Secret of its own, of some 4 KiB. It waits for another Secret, and so asks no store. */
static void put_secured(struct test_node *t, unsigned number)
{
	assert_int_equal(
		test_put(
			t, 1, NULL,
			"apiVersion: v1\nkind: Secret\nmetadata: {name: k%u}\nstringData:\n"
			"  AWS_ACCESS_KEY_ID: AKIA\n  AWS_SECRET_ACCESS_KEY: key\n  AWS_SESSION_TOKEN: t%03800u\n",
			number, number),
		0);
	assert_int_equal(
		test_put(
			t, 1, NULL,
			"apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: d%u}\nspec:\n  sources:\n"
			"    - mountPath: /\n"
			"      s3: {bucket: bucket, endpoint: \"https://127.0.0.1:9\", caSecretRef: {name: missing}}\n"
			"      secretRef: {name: k%u}\n",
			number, number),
		0);
}

static void a_mounted_dataset_is_saved_when_not_all_fit(void **state)
{
	struct test_node *t = *state;
	char text[600];

	restart_with_sealed_memory(t);
	test_put_folder(t, "old", "data", 1);
	datasets_defer_saving(t->datasets, true);
	for (unsigned i = 0; i < NODE_MEMORY_BLOB_MAX / 3800; i++)
		put_secured(t, i);
	datasets_defer_saving(t->datasets, false);
	put_secured(t, 8888);
	put_secured(t, 9999);
	struct node_dataset *d = test_find(t, "default/d9999");
	assert_int_equal(node_dataset_mount(d), 0);
	node_dataset_unmount(d);
	datasets_unref(d);
	restart(t);
	assert_null(datasets_find(t->datasets, "default/d8888"));
	d = test_find(t, "default/d9999");
	status_message(d, text, sizeof text);
	assert_string_equal(text, "waiting for Secret default/missing"); /* and not for its own */
	datasets_unref(d);
	datasets_unref(test_find(t, "default/old"));
}
#endif

/* ---- quotas of namespaces ---- */

#define IN(namespace) "x, namespace: " namespace

#define QUOTA(name, namespaces, spec)                                                           \
	"apiVersion: larder.dev/v1alpha1\nkind: CacheQuota\nmetadata: {name: " name "}\nspec: " \
	"{namespaces: [" namespaces "], " spec "}\n---\n"

static void add_quota(void *ctx, const struct quota *q, const struct cache_group_stats *held)
{
	snprintf((char *)ctx + strlen(ctx), 200 - strlen(ctx), "%s %llu..%llu holds %llu; ", q->name,
		 (unsigned long long)q->floor_bytes, (unsigned long long)q->limit_bytes,
		 (unsigned long long)held->bytes);
}

static const char *quotas(struct test_node *t)
{
	static char text[200];

	text[0] = 0;
	datasets_each_quota(t->datasets, add_quota, text);
	return text;
}

/* Puts bytes into the cache that are counted to a dataset: an object without any has a sidecar. */
static void hold(struct test_node *t, const char *full_name, const char *key)
{
	struct node_dataset *d = test_find(t, full_name);
	struct cache_object_spec spec = {.key = key, .dataset = node_dataset_number(d)};
	struct cache_object *o;

	spec.id = cache_object_id("domain", key, strlen(key), &spec.validator, 0);
	assert_int_equal(cache_get(t->cache, &spec, &o), 0);
	int fd = cache_object_file(o);
	assert_true(fd >= 0);
	fd_close(fd);
	cache_put(o);
	datasets_unref(d);
}

static void quotas_bind_the_datasets_of_their_namespaces_also_in_a_new_worker(void **state)
{
	struct test_node *t = *state;

	test_put_folder(t, IN("a"), "data", 1);
	test_put_folder(t, IN("b"), "data", 1);
	test_put_folder(t, IN("c"), "data", 1);
	hold(t, "a/x", "1");
	hold(t, "b/x", "2");
	hold(t, "b/x", "3");
	hold(t, "c/x", "4");
	assert_int_equal(
		test_put(t, 5, NULL, QUOTA("p", "a, b", "floor: 1k, limit: 1M") QUOTA("q", "d", "limit: 2M")),
		0);
	assert_string_equal(quotas(t), "p 1000..1000000 holds 12288; q 0..2000000 holds 0; ");
	assert_int_equal(test_put(t, 4, NULL, QUOTA("old", "a", "limit: 1M")),
			 0); /* an older one undoes nothing */
	restart(t);
	assert_string_equal(quotas(t), "p 1000..1000000 holds 12288; q 0..2000000 holds 0; ");
	test_put_folder(t, "x, namespace: d", "data", 1); /* told after its quota */
	hold(t, "d/x", "5");
	assert_string_equal(quotas(t), "p 1000..1000000 holds 12288; q 0..2000000 holds 4096; ");
	/* Namespaces change hands, one quota ends and another begins. */
	assert_int_equal(
		test_put(t, 6, NULL, QUOTA("r", "a", "limit: 3M") QUOTA("q", "b, c, d", "limit: 2M")), 0);
	assert_string_equal(quotas(t), "r 0..3000000 holds 4096; q 0..2000000 holds 16384; ");
	hold(t, "a/x", "6");
	assert_string_equal(quotas(t), "r 0..3000000 holds 8192; q 0..2000000 holds 16384; ");
	Larder__V1__Quotas none = LARDER__V1__QUOTAS__INIT;
	none.generation = 7;
	assert_int_equal(datasets_put_quotas(t->datasets, &none, NULL), 0);
	assert_string_equal(quotas(t), "");
	restart(t);
	assert_string_equal(quotas(t), "");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
		T(what_was_told_is_found_by_name_and_listed_in_order),
		T(a_number_is_not_given_out_twice_when_the_counter_wraps),
		T(an_older_generation_undoes_nothing),
		T(a_wrong_message_is_refused_with_words),
		T(a_deleted_dataset_is_gone_with_its_head_and_its_cached_bytes),
		T(a_mounted_dataset_is_not_deleted),
		T(a_new_worker_knows_what_the_former_was_told_and_has_its_heads_at_once),
		T(a_dataset_waits_for_its_secret_and_goes_on_when_it_comes),
		T(the_next_dataset_does_not_find_the_secret_of_one_that_was_deleted),
#ifndef LARDER_SANITIZE
		T(a_mounted_dataset_is_saved_when_not_all_fit),
#endif
		T(quotas_bind_the_datasets_of_their_namespaces_also_in_a_new_worker),
#undef T
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
