#include <errno.h>
#include <regex.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "api/text_forms.h"
#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/dataset/dataset.h"
#include "common/dataset/assign.h"
#include "common/dataset/fields.h"
#include "common/dataset/glob.h"

#define HEAD              "apiVersion: larder.dev/v1alpha1\nkind: Dataset\n"
#define NAMED             HEAD "metadata: {name: d}\n"
#define S3                "s3: {bucket: data}, anonymous: true"
#define SPEC              NAMED "spec:\n  sources: [{" S3 "}]\n" /* 5 lines */
#define HEAD_OF_QUOTA     "apiVersion: larder.dev/v1alpha1\nkind: CacheQuota\n"
#define QUOTA(name, spec) HEAD_OF_QUOTA "metadata: {name: " name "}\nspec: {" spec "}\n"
#define SECRET            "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\n"

static const char full[] = HEAD
	"metadata: {name: imagenet, namespace: vision, labels: {team: a}}\n"
	"spec:\n"
	"  sources:\n"
	"    - mountPath: /\n"
	"      s3: {bucket: corp-data, prefix: imagenet, region: eu-west-1, endpoint: \"https://h:9000/\",\n"
	"           requestsPerSecond: 2000, bandwidth: 1Gi, addressing: VirtualHost, connections: 32}\n"
	"      secretRef: {name: imagenet-s3}\n"
	"      include: [\"train/**\", \"val/**\"]\n"
	"      exclude: [\"**/*.tmp\"]\n"
	"      timeout: 1m30s\n"
	"    - {mountPath: /shared, file: {path: /mnt/nfs/shared/, symlinks: Follow}}\n"
	"  version: 17\n"
	"  sync: {interval: 10m, paths: [\"train/new/**\"]}\n"
	"  retention: {versions: 4, age: 1h}\n"
	"  cache: {quota: 500Gi, floor: 20Gi, weight: 3, tiers: [NVMe, DRAM], placement: Replicate, replicas: 2,"
	" nodeSelector: {pool: cache}, pin: true, ttl: 168h}\n"
	"  preload: {paths: [\"train/**\"], bandwidth: 1.5Gi}\n"
	"  access: {uid: 1000, gid: 100, mode: \"0440\"}\n"
	"  volume: {create: true, profile: LargeFiles, openWait: 0s, noexec: true}\n";

static struct dataset_file *parsed(const char *text)
{
	struct dataset_file *f = NULL;
	struct err err = {0};
	int r = dataset_file_parse("d.yaml", text, strlen(text), &f, &err);
	if (r != 0)
		print_error("%s\n", err_words(&err, r));
	assert_int_equal(r, 0);
	return f;
}

static void assert_full(const struct dataset *d)
{
	assert_string_equal(d->namespace_, "vision");
	assert_string_equal(d->name, "imagenet");
	assert_int_equal(d->source_count, 2);
	const struct dataset_source *s = &d->sources[0], *t = &d->sources[1];
	assert_string_equal(s->mount_path, "/");
	assert_int_equal(s->kind, SOURCE_S3);
	assert_string_equal(s->s3.bucket, "corp-data");
	assert_string_equal(s->s3.prefix, "imagenet/");
	assert_string_equal(s->s3.region, "eu-west-1");
	assert_string_equal(s->s3.endpoint, "https://h:9000");
	assert_int_equal(s->s3.addressing, SOURCE_ADDRESSING_VIRTUAL);
	assert_int_equal(s->s3.connections, 32);
	assert_int_equal(s->s3.requests_per_second, 2000);
	assert_int_equal(s->s3.bandwidth, 1 << 30);
	assert_string_equal(s->secret, "imagenet-s3");
	assert_false(s->anonymous);
	assert_int_equal(s->include.count, 2);
	assert_string_equal(s->include.items[1], "val/**");
	assert_string_equal(s->exclude.items[0], "**/*.tmp");
	assert_true(s->timeout_ns == 90 * 1000000000LL);
	assert_int_equal(t->kind, SOURCE_FILE);
	assert_string_equal(t->mount_path, "/shared");
	assert_string_equal(t->file.path, "/mnt/nfs/shared");
	assert_int_equal(t->file.symlinks, SOURCE_SYMLINKS_FOLLOW);
	assert_true(t->timeout_ns == 30 * 1000000000LL);
	assert_int_equal(d->version, 17);
	assert_true(d->sync.interval_ns == 600 * 1000000000LL);
	assert_string_equal(d->sync.paths.items[0], "train/new/**");
	assert_int_equal(d->retention.versions, 4);
	assert_true(d->retention.age_ns == 3600 * 1000000000LL);
	assert_true(d->cache.quota_bytes == 500ULL << 30);
	assert_true(d->cache.floor_bytes == 20ULL << 30);
	assert_int_equal(d->cache.weight, 3);
	assert_int_equal(d->cache.tier_count, 2);
	assert_int_equal(d->cache.tiers[0], DATASET_TIER_NVME);
	assert_int_equal(d->cache.tiers[1], DATASET_TIER_DRAM);
	assert_true(d->cache.pin);
	assert_true(d->preload.enabled);
	assert_string_equal(d->preload.paths.items[0], "train/**");
	assert_true(d->preload.bandwidth == 3ULL << 29);
	assert_int_equal(d->access.uid, 1000);
	assert_int_equal(d->access.gid, 100);
	assert_int_equal(d->access.mode, 0440);
	assert_true(d->volume.noexec);
	assert_int_equal(d->unacted.count, 0);
	assert_int_equal(d->cache.placement, LARDER__V1__CACHE_POLICY__PLACEMENT__REPLICATE);
	assert_int_equal(d->cache.replicas, 2);
	assert_int_equal(d->cache.node_selector.count, 1);
	assert_string_equal(d->cache.node_selector.items[0], "pool=cache");
}

static void a_full_dataset_is_read_field_by_field(void **state)
{
	struct dataset_file *f = parsed(full);
	char name[DATASET_FULL_MAX], text[64];
	assert_int_equal(f->dataset_count, 1);
	assert_full(f->datasets[0]);
	dataset_full_name(f->datasets[0], name);
	assert_string_equal(name, "vision/imagenet");
	(void)dataset_source_text(&f->datasets[0]->sources[0], text, sizeof text);
	assert_string_equal(text, "s3://corp-data/imagenet/");
	(void)dataset_source_text(&f->datasets[0]->sources[1], text, sizeof text);
	assert_string_equal(text, "file:/mnt/nfs/shared");
	(void)dataset_file_free(f);
}

static void what_is_not_given_gets_its_default(void **state)
{
	struct dataset_file *f = parsed(SPEC);
	const struct dataset *d = f->datasets[0];
	assert_string_equal(d->namespace_, "default");
	assert_string_equal(d->sources[0].mount_path, "/");
	assert_string_equal(d->sources[0].s3.prefix, "");
	assert_null(d->sources[0].s3.region);
	assert_null(d->sources[0].s3.endpoint);
	assert_int_equal(d->sources[0].s3.addressing, SOURCE_ADDRESSING_AUTO);
	assert_true(d->sources[0].timeout_ns == 30 * 1000000000LL);
	assert_int_equal(d->version, 0);
	assert_int_equal(d->retention.versions, 10);
	assert_true(d->retention.age_ns == 0);
	assert_int_equal(d->access.mode, 0444);
	assert_false(d->preload.enabled);
	assert_int_equal(d->cache.tier_count, 0);
	assert_int_equal(d->unacted.count, 0);
	(void)dataset_file_free(f);
}

static void several_documents_and_json_are_read(void **state)
{
	struct dataset_file *f = parsed(SPEC "---\n---\n" SECRET "data: {token: YWJj}\n");
	assert_int_equal(f->dataset_count, 1);
	assert_int_equal(f->secret_count, 1);
	assert_string_equal(f->secrets[0]->value[SECRET_TOKEN], "abc");
	(void)dataset_file_free(f);
	f = parsed(
		"{\"apiVersion\":\"larder.dev/v1alpha1\",\"kind\":\"Dataset\",\"metadata\":{\"name\":\"a\"},"
		"\"spec\":{\"sources\":[{\"file\":{\"path\":\"/a\"}}],\"cache\":{\"pin\":true}}}");
	assert_true(f->datasets[0]->cache.pin);
	(void)dataset_file_free(f);
	f = parsed("# nothing yet\n");
	assert_int_equal(f->dataset_count + f->secret_count, 0);
	(void)dataset_file_free(f);
}

static const struct mistake {
	const char *text, *words;
} mistakes[] = {
	{HEAD "metadata: {name: d}\nspec:\n  sources:\n  - s3:\n      buckt: x\n",
	 "d.yaml:7:7: unknown field \"spec.sources[0].s3.buckt\"; did you mean \"bucket\"?"},
	{NAMED "spec:\n  source: []\n",
	 "d.yaml:5:3: unknown field \"spec.source\"; did you mean \"sources\"?"},
	{NAMED "spec:\n  zzz: 1\n",
	 "d.yaml:5:3: unknown field \"spec.zzz\"; has: sources, version, sync, freshness, gateway, "
	 "retention, automaticTags, cache, preload, write, snapshots, access, volume"},
	{NAMED "specs: {}\n", "d.yaml:4:1: unknown field \"specs\"; did you mean \"spec\"?"},
	{NAMED "spec:\n  sources: [{http: {}}]\n", "d.yaml:5:14: spec.sources[0].http.url is missing"},
	{NAMED "spec:\n  sources: [{http: {url: \"https://u:p@x/\"}}]\n",
	 "d.yaml:5:26: spec.sources[0].http.url: \"https://u:p@x/\" is not a URL like https://host/directory/, "
	 "without a user name or a fragment"},
	{NAMED "spec:\n  sources: [{http: {url: \"https://x/a\", index: Nginx}}]\n",
	 "d.yaml:5:13: spec.sources[0].http.url must end in a slash, because index is Nginx"},
	{NAMED "spec:\n  sources: [{http: {url: \"https://x/a/\", index: Single}}]\n",
	 "d.yaml:5:13: spec.sources[0].http.url must name a file, because index is Single"},
	{NAMED "spec:\n  sources: [{http: {url: \"https://x/\"}, file: {path: /a}}]\n",
	 "d.yaml:5:47: spec.sources[0].file: a source has exactly one store; this one has http and file"},
	{NAMED "spec:\n  sources: [{hf: {}}]\n",
	 "d.yaml:5:14: hf: not supported in this version (supported: huggingFace)"},
	{NAMED "spec:\n  sources: [{file: {path: /a}, serviceAccountName: x}]\n",
	 "d.yaml:5:13: spec.sources[0].serviceAccountName requires s3, gcs or azure, and cannot be "
	 "combined with s3.profile or anonymous: true"},
	{NAMED "spec:\n  sources: [{" S3 ", file: {path: /a}}]\n",
	 "d.yaml:5:57: spec.sources[0].file: a source has exactly one store; this one has s3 and file"},
	{NAMED "spec:\n  sources: [{pvc: {claimName: a}, secretRef: {name: b}}]\n",
	 "d.yaml:5:13: spec.sources[0] is a pvc, which takes no secretRef"},
	{NAMED "spec:\n  sources: [{mountPath: /}]\n",
	 "d.yaml:5:13: spec.sources[0] has no store; "
	 "it needs exactly one of: s3, http, file, gcs, azure, hdfs, huggingFace, oci, pvc"},
	{NAMED "spec:\n  sources: [{s3: {bucket: data, profile: p}, anonymous: true}]\n",
	 "d.yaml:5:13: spec.sources[0] has both s3.profile and anonymous: true; use only one"},
	{NAMED "spec:\n  sources: [{s3: {bucket: data, profile: p}, secretRef: {name: x}}]\n",
	 "d.yaml:5:13: spec.sources[0] has both s3.profile and secretRef; use only one"},
	{NAMED "spec:\n  sources: [{s3: {bucket: data, profile: \"a]b\"}}]\n",
	 "d.yaml:5:42: spec.sources[0].s3.profile: \"a]b\" is not the name of a profile: letters, digits, spaces and -_./@+=,:"},
	{NAMED "spec:\n  sources: [{" S3 ", secretRef: {name: x}}]\n",
	 "d.yaml:5:13: spec.sources[0] has both secretRef and anonymous: true; use only one"},
	{NAMED "spec:\n  sources: [{s3: {prefix: a}, anonymous: true}]\n",
	 "d.yaml:5:14: spec.sources[0].s3.bucket is missing"},
	{NAMED "spec:\n  sources:\n  - {" S3 "}\n  - {" S3 "}\n",
	 "d.yaml:7:5: spec.sources[1].mountPath \"/\" is already used by spec.sources[0]"},
	{NAMED, "d.yaml:1:1: spec is missing"},
	{NAMED "spec: {}\n", "d.yaml:1:1: spec.sources is missing; a Dataset needs at least one source"},
	{NAMED "spec: {write: {}}\n",
	 "d.yaml:1:1: spec.sources is missing; a Dataset needs at least one source"},
	{NAMED "spec:\n  sources: [{" S3 "}]\n  write: {mode: Scratch}\n",
	 "d.yaml:5:13: spec.write.mode: Scratch uploads nothing; remove spec.sources, or use WriteBack"},
	{NAMED "spec:\n  sources: [{" S3 ", mountPath: /a}]\n  write: {}\n",
	 "d.yaml:5:13: spec.write cannot be combined with a mountPath other than /"},
	{NAMED "spec:\n  sources: [{" S3 ", exclude: [a]}]\n  write: {}\n",
	 "d.yaml:5:13: spec.write cannot be combined with include or exclude"},
	{NAMED "spec:\n  sources: [{file: {path: /a, symlinks: Follow}}]\n  write: {}\n",
	 "d.yaml:5:13: spec.write cannot be combined with file.symlinks: Follow"},
	{NAMED "spec:\n  sources: [{" S3 "}]\n  write: {}\n  version: 2\n",
	 "d.yaml:5:13: spec.write cannot be combined with a pinned spec.version"},
	{NAMED "spec:\n  sources: [{http: {url: 'http://a/'}}]\n  write: {}\n",
	 "d.yaml:5:13: http sources are read-only; spec.write needs s3, gcs, azure, hdfs or file"},
	{NAMED "spec:\n  sources: [{s3: {bucket: data}, secretRef: {}}]\n",
	 "d.yaml:5:34: spec.sources[0].secretRef.name is missing"},
	{HEAD "metadata: {name: d, labels: {a: 1}}\n",
	 "d.yaml:3:30: metadata.labels is not a string; write \"1\" in quotes"},
	{SPEC "  access: {mode: 0644}\n",
	 "d.yaml:6:12: spec.access.mode is not a string; write \"0644\" in quotes"},
	{SPEC "  access: {uid: \"7\"}\n", "d.yaml:6:12: spec.access.uid is a string; write 7 without quotes"},
	{SPEC "  access: {uid: 010}\n", "d.yaml:6:17: spec.access.uid: \"010\" is not a whole number"},
	{SPEC "  cache: {pin: \"true\"}\n",
	 "d.yaml:6:11: spec.cache.pin is a string; write true without quotes"},
	{SPEC "  cache: {quota: 0100}\n",
	 "d.yaml:6:11: spec.cache.quota is not a string; write \"0100\" in quotes"},
	{SPEC "  preload: {paths: [1]}\n",
	 "d.yaml:6:21: spec.preload.paths is not a string; write \"1\" in quotes"},
	{NAMED "spec: {sources: []}\n",
	 "d.yaml:1:1: spec.sources is missing; a Dataset needs at least one source"},
	{HEAD "spec:\n  sources: [{" S3 "}]\n", "d.yaml:1:1: metadata.name is missing"},
	{HEAD "metadata: {name: Image_Net}\n",
	 "d.yaml:3:18: metadata.name: \"Image_Net\" is not a DNS label: 1 to 63 of a-z, 0-9 and '-'"},
	{HEAD "metadata: {name: 17}\n", "d.yaml:3:12: metadata.name is not a string; write \"17\" in quotes"},
	{NAMED "spec:\n  sources: {a: 1}\n", "d.yaml:5:3: spec.sources is a map; expected a list"},
	{NAMED "spec:\n", "d.yaml:4:1: spec has no value; expected a map"},
	{SPEC "  cache: {quota: 1Gi, floor: 2Gi}\n",
	 "d.yaml:1:1: spec.cache.floor is 2147483648 bytes and spec.cache.quota 1073741824; the floor must not exceed the quota"},
	{SPEC "  cache: {quota: lots}\n",
	 "d.yaml:6:18: spec.cache.quota: \"lots\" is not an amount of bytes like 500Gi or 2G"},
	{SPEC "  cache: {quota: 99999999Pi}\n", "d.yaml:6:18: spec.cache.quota: \"99999999Pi\" is too large"},
	{SPEC "  cache: {tiers: [SSD]}\n", "d.yaml:6:19: spec.cache.tiers: \"SSD\" is not one of NVMe|DRAM"},
	{SPEC "  cache: {tiers: [DRAM, DRAM]}\n", "d.yaml:6:25: spec.cache.tiers: DRAM is listed twice"},
	{SPEC "  cache: {pin: si}\n", "d.yaml:6:16: spec.cache.pin: \"si\" is not true or false"},
	{SPEC "  cache: {span: 100Mi}\n",
	 "d.yaml:1:1: spec.cache.span must be a multiple of 16Mi, such as 128Mi"},
	{SPEC "  cache: {replicas: 65}\n", "d.yaml:6:21: spec.cache.replicas: must be from 1 to 64"},
	{SPEC "  sync: {interval: 10 min}\n",
	 "d.yaml:6:20: spec.sync.interval: \"10 min\" is not a duration like 30s, 10m or 1h30m"},
	{SPEC "  access: {mode: 0999}\n",
	 "d.yaml:6:18: spec.access.mode: \"0999\" is not an octal mode like \"0444\""},
	{SPEC "  access: {mode: \"0\"}\n", "d.yaml:6:18: spec.access.mode: must be from 0001 to 7777"},
	{SPEC "  version: LATEST\n",
	 "d.yaml:6:12: spec.version: \"LATEST\" is not Latest, the number of a version or a tag"},
	{SPEC "  preload: {paths: [a//b]}\n",
	 "d.yaml:6:21: spec.preload.paths: the pattern \"a//b\" has an empty component"},
	{NAMED "spec:\n  sources: [{" S3 ", timeout: 0s}]\n",
	 "d.yaml:5:60: spec.sources[0].timeout: must be from 1ms to 1h"},
	{NAMED "spec:\n  sources: [{" S3 ", mountPath: a}]\n",
	 "d.yaml:5:62: spec.sources[0].mountPath: \"a\" is not an absolute path like / or /labels"},
	{NAMED "spec:\n  sources: [{s3: {bucket: data, endpoint: \"h:9000\"}}]\n",
	 "d.yaml:5:43: spec.sources[0].s3.endpoint: \"h:9000\" is not a URL like https://host:port or https://host/path"},
	{SPEC "  version: Latest\n  version: 3\n",
	 "d.yaml:7:3: \"version\" is a duplicate key (first on line 6)"},
	{"apiVersion: larder.dev/v1\nkind: Dataset\n",
	 "d.yaml:1:1: apiVersion \"larder.dev/v1\" is not known; expected larder.dev/v1alpha1"},
	{"kind: Dataset\n", "d.yaml:1:1: apiVersion is missing; expected larder.dev/v1alpha1"},
	{"apiVersion: v1\n", "d.yaml:1:1: kind is missing; expected Dataset, Secret or CacheQuota"},
	{"apiVersion: larder.dev/v1alpha1\nkind: Pod\n",
	 "d.yaml:2:1: kind Pod: not supported in this version (supported: Dataset, Secret, CacheQuota)"},
	{"- a\n", "d.yaml:1:1: the document is a list; expected a Dataset, a Secret or a CacheQuota"},
	{"a: &x [*x]\n",
	 "d.yaml:1:8: this alias has no anchor; put quotes around a pattern that starts with *"},
	{"a: {<<: 1}\n", "d.yaml:1:5: the merge key << takes a map or a list of maps"},
	{"a: !!binary x\n", "d.yaml:1:4: unsupported tag; put quotes around a value that starts with !"},
	{"```yaml\n" SPEC "```\n", "d.yaml:1:1: not YAML: remove this Markdown fence"},
	{"a:\n\xc2\xa0 b: 1\n",
	 "d.yaml:2: not YAML: replace the no-break spaces (U+00A0) in this line with spaces"},
	{"a: [\n", "d.yaml:2:1: not YAML: did not find expected node content"},
	{"a: [[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[\n",
	 "d.yaml:1:67: is nested too deeply"},
	{SPEC "---\n" SPEC, "d.yaml:7:1: Dataset default/d is defined twice in this file"},
	{SECRET "data: {AWS_ACCES_KEY_ID: YQ==}\n",
	 "d.yaml:4:8: data: unknown key \"AWS_ACCES_KEY_ID\"; did you mean \"AWS_ACCESS_KEY_ID\"?"},
	{SECRET "data: {token: \"not base64!\"}\n",
	 "d.yaml:4:8: data: the value of \"token\" is not base64; plain text goes into stringData"},
	{SECRET "data: {token: YQpi}\n",
	 "d.yaml:4:8: data: the value of \"token\" contains a control character"},
	{SECRET "stringData: {AWS_ACCESS_KEY_ID: a}\n",
	 "d.yaml:1:1: has \"AWS_ACCESS_KEY_ID\" without \"AWS_SECRET_ACCESS_KEY\""},
	{SECRET "datum: {}\n", "d.yaml:4:1: unknown field \"datum\"; did you mean \"data\"?"},
	{QUOTA("q", "namespace: [a], limit: 1Gi"),
	 "d.yaml:4:8: unknown field \"spec.namespace\"; did you mean \"namespaces\"?"},
	{QUOTA("q", "namespaces: [a], quota: 1Gi"),
	 "d.yaml:4:25: unknown field \"spec.quota\"; has: namespaces, floor, limit, metadataLimit, weightLimit, datasetLimit"},
	{QUOTA("q", "namespaces: [a, B], limit: 1Gi"),
	 "d.yaml:4:24: spec.namespaces: \"B\" is not a DNS label: 1 to 63 of a-z, 0-9 and '-'"},
	{QUOTA("q", "namespaces: [a, a], limit: 1Gi"), "d.yaml:4:24: spec.namespaces: a is listed twice"},
	{QUOTA("q", "namespaces: a, limit: 1Gi"), "d.yaml:4:8: spec.namespaces is a value; expected a list"},
	{QUOTA("q", "namespaces: [a], limit: much"),
	 "d.yaml:4:32: spec.limit: \"much\" is not an amount of bytes like 500Gi or 2G"},
	{QUOTA("q", "namespaces: [a], floor: 2k, limit: 1k"),
	 "d.yaml:1:1: spec.floor is 2000 bytes and spec.limit 1000; the floor must not exceed the limit"},
	{QUOTA("q", "limit: 1Gi"), "d.yaml:4:1: spec.namespaces is missing"},
	{QUOTA("q", "namespaces: [], limit: 1Gi"),
	 "d.yaml:1:1: spec.namespaces is missing; a CacheQuota needs at least one namespace"},
	{QUOTA("q", "namespaces: [a]"),
	 "d.yaml:1:1: spec has neither floor nor limit; a CacheQuota needs one of them"},
	{HEAD_OF_QUOTA "metadata: {name: q, namespace: a}\n",
	 "d.yaml:3:21: unknown field \"metadata.namespace\"; has: name, labels, annotations"},
	{HEAD_OF_QUOTA "spec: {namespaces: [a], limit: 1}\n", "d.yaml:1:1: metadata.name is missing"},
	{QUOTA("q", "namespaces: [a], limit: 1Gi") "---\n" QUOTA("r", "namespaces: [b, a], floor: 1Gi"),
	 "d.yaml:6:1: namespace a is in both CacheQuota q and CacheQuota r; only one is allowed"},
	{QUOTA("q", "namespaces: [a], limit: 1Gi") "---\n" QUOTA("q", "namespaces: [b], limit: 1Gi"),
	 "d.yaml:6:1: CacheQuota q is given twice"},
};

static void every_mistake_is_answered_word_for_word(void **state)
{
	size_t wrong = 0;
	for (size_t i = 0; i < LENGTH(mistakes); i++) {
		struct dataset_file *f = NULL;
		struct err err = {0};
		int r = dataset_file_parse("d.yaml", mistakes[i].text, strlen(mistakes[i].text), &f, &err);
		if (r >= 0 || strcmp(err.text, mistakes[i].words) != 0) {
			print_error("%s\n  not %s\n  but %s\n", mistakes[i].text, mistakes[i].words,
				    err.text);
			wrong++;
		}
		(void)dataset_file_free(f);
	}
	assert_int_equal(wrong, 0);
}

static void a_secret_never_shows_in_an_error(void **state)
{
	const char *text = SECRET "stringData: {tokn: \"hunter2\", token: \"hunter2\\n\"}\n";
	struct dataset_file *f = NULL;
	struct err err = {0};
	assert_int_equal(dataset_file_parse("d", text, strlen(text), &f, &err), -EINVAL);
	assert_null(strstr(err.text, "hunter2"));
	text = SECRET "stringData: {token: \"hunter2\\nx\"}\n";
	assert_int_equal(dataset_file_parse("d", text, strlen(text), &f, &err), -EINVAL);
	assert_null(strstr(err.text, "hunter2"));
}

static void a_file_over_the_limit_is_refused_unread(void **state)
{
	struct dataset_file *f = NULL;
	struct err err = {0};
	char *text = calloc(1, DATASET_TEXT_MAX + 1);
	memset(text, ' ', DATASET_TEXT_MAX + 1);
	assert_int_equal(dataset_file_parse("d", text, DATASET_TEXT_MAX + 1, &f, &err), -EFBIG);
	assert_string_equal(err.text, "d: is over 4 MiB");
	for (size_t i = 1; i + 2 < DATASET_TEXT_MAX; i += 2)
		memcpy(text + i, "1,", 2);
	text[0] = '[';
	assert_int_equal(dataset_file_parse("d", text, DATASET_TEXT_MAX, &f, &err), -EFBIG);
	free(text);
}

static void numbers_are_read_as_people_write_them(void **state)
{
	static const struct {
		enum field_id id;
		const char *text;
		int64_t value; /* -1: refused */
	} cases[] = {
		{F_QUOTA, "1", 1},
		{F_QUOTA, "2G", 2000000000},
		{F_QUOTA, "1e3", 1000},
		{F_QUOTA, "500Gi", 500LL << 30},
		{F_QUOTA, "1.5Ki", 1536},
		{F_QUOTA, "0.5Gi", 1 << 29},
		{F_QUOTA, "2GB", -1},
		{F_QUOTA, "1.5", -1},
		{F_QUOTA, "-1", -1},
		{F_QUOTA, "", -1},
		{F_QUOTA, "Gi", -1},
		{F_QUOTA, "8191Pi", 8191LL << 50},
		{F_QUOTA, "8192Pi", -1},
		{F_QUOTA, "99999999999999999999", -1},
		{F_TTL, "1h30m", 5400 * FIELD_S},
		{F_TTL, "7d", 168 * FIELD_H},
		{F_TTL, "1500ms", 1500 * FIELD_MS},
		{F_TTL, "1", -1},
		{F_SYNC_INTERVAL, "0", 0},
		{F_TTL, "1m1", -1},
		{F_TTL, "m", -1},
		{F_MODE, "0444", 0444},
		{F_MODE, "0o640", -1},
		{F_MODE, "07777", 07777},
		{F_MODE, "10000", -1},
		{F_MODE, "8", -1},
		{F_VERSION, "Latest", 0},
		{F_VERSION, "12", 12},
		{F_VERSION, "0", -1},
		{F_VERSION, "012", -1},
		{F_PIN, "true", 1},
		{F_PIN, "True", -1},
		{F_UID, "4294967294", 4294967294},
		{F_UID, "4294967295", -1},
	};
	for (size_t i = 0; i < LENGTH(cases); i++) {
		int64_t v = -1;
		int r = field_number(cases[i].id, cases[i].text, &v, NULL);
		if (r != (cases[i].value < 0 ? -EINVAL : 0) || v != cases[i].value)
			print_error("%s: %d, %lld\n", cases[i].text, r, (long long)v);
		assert_true(v == cases[i].value);
	}
}

static void every_row_of_the_table_has_a_parent_and_a_sentence(void **state)
{
	for (size_t i = 0; i < FIELD_COUNT; i++) {
		const struct field *f = field_get((enum field_id)i);
		char parent[FIELD_PATH_MAX];
		(void)strncpy(parent, f->path, sizeof parent - 1);
		char *dot = strrchr(parent, '.');
		if (dot)
			*dot = 0;
		const char *name = strrchr(f->path, '.') ? strrchr(f->path, '.') + 1 : f->path;
		enum field_kind kind = i < F_CQ_API_VERSION ? FIELDS_OF_DATASET : FIELDS_OF_QUOTA;
		assert_int_equal(field_find(kind, dot ? parent : "", name), i);
		assert_true(strlen(f->sentence) > 4 && f->sentence[strlen(f->sentence) - 1] == '.');
		assert_true(strlen(f->path) + 4 < FIELD_PATH_MAX);
		assert_true((f->state == FIELD_REFUSED) <= (f->words != NULL));
	}
}

/* A field of the form, to ask the parser about a text. */
static enum field_id field_of_form(const char *form)
{
	for (size_t i = 0; i < FIELD_COUNT; i++) {
		const struct field *f = field_get((enum field_id)i);
		bool text = f->type == FIELD_TYPE_TEXT || f->type == FIELD_TYPE_TEXTS;
		if (text && f->state != FIELD_REFUSED && f->words && strcmp(f->words, form) == 0)
			return (enum field_id)i;
	}
	fail_msg("no field has the form %s", form);
	return FIELD_COUNT;
}

/* What the parser takes the API server must take, too; the other way round where the pattern can say as much. */
static void the_parser_and_the_patterns_for_the_api_server_agree(void **state)
{
	static const struct {
		const char *name, *pattern;
		size_t characters;
	} forms[] = {
#define X(name, characters, pattern, right) {#name, pattern, characters},
		TEXT_FORMS(X)
#undef X
	};
	static const char *const pieces[] = {
		"a",  "b", "Z",  "0",  "-",   ".",       "..",  "/",  "_",
		":",  "[", "]",  "@",  "#",   "?",       "*",   "**", "https://",
		"\\", " ", "ab", "/a", "a/b", "http://", "1:2", ",3", "2027-01-04T15:04:05Z"};
	struct rng rng = rng_seeded(8);
	for (size_t i = 0; i < LENGTH(forms); i++) {
		enum field_id id = field_of_form(forms[i].name);
		bool less = strcmp(forms[i].name, "url") == 0 || strcmp(forms[i].name, "glob") == 0;
		size_t right = 0;
		regex_t regex;
		assert_int_equal(regcomp(&regex, forms[i].pattern, REG_EXTENDED | REG_NOSUB), 0);
		for (int n = 0; n < 20000; n++) {
			char text[800] = "";
			size_t len = 0;
			for (uint64_t left = rng_below(&rng, n % 100 ? 7 : 80); left > 0; left--)
				len += (size_t)snprintf(text + len, sizeof text - len, "%s",
							pieces[rng_below(&rng, LENGTH(pieces))]);
			bool parser = field_text(id, text, NULL) == 0;
			bool pattern =
				strlen(text) <= forms[i].characters && regexec(&regex, text, 0, NULL, 0) == 0;
			if (parser != pattern && (parser || !less))
				fail_msg("%s: \"%s\" is right to the %s alone", forms[i].name, text,
					 parser ? "parser" : "pattern");
			right += parser;
		}
		assert_true(right > 10);
		regfree(&regex);
	}
}

/* ---- globs ---- */

static void globs_match_whole_paths(void **state)
{
	static const struct {
		const char *pattern, *path;
		bool matches;
	} cases[] = {
		{"a", "a", true},
		{"a", "b", false},
		{"*", "a", true},
		{"*", "a/b", false},
		{"**", "a/b", true},
		{"**/b", "b", true},
		{"**/b", "a/b", true},
		{"**/b", "a/c/b", true},
		{"**/b", "a/bc", false},
		{"a/**", "a/b/c", true},
		{"a/**", "a", false},
		{"a/**/b", "a/b", true},
		{"a/**/b", "a/x/y/b", true},
		{"a/**/b", "a/x/y", false},
		{"**/a/**/b", "a/a/x/b", true},
		{"**/*.tmp", "x.tmp", true},
		{"**/*.tmp", "a/b/x.tmp", true},
		{"*.tmp", "a/x.tmp", false},
		{"a?c", "abc", true},
		{"a?c", "a/c", false},
		{"[a-c]x", "bx", true},
		{"[!a-c]x", "bx", false},
		{"[^a-c]x", "dx", true},
		{"[]]", "]", true},
		{"[a-]", "-", true},
		{"\\*", "*", true},
		{"\\*", "a", false},
		{"[\\]]", "]", true},
		{"a**b", "axxb", true},
		{"a**b", "a/b", false},
		{"*a*b*c", "xxaxxbxxc", true},
		{"*a*b*c", "xxaxxbxx", false},
		{"a*", "a", true},
		{"**/**/a", "a", true},
		{"x/**/y/**", "x/q/y/z", true},
		{"x/**/y/**", "x/q/y", false},
		{"", "", false},
	};
	for (size_t i = 0; i < LENGTH(cases); i++) {
		if (glob_match(cases[i].pattern, cases[i].path, strlen(cases[i].path)) != cases[i].matches)
			print_error("%s on %s\n", cases[i].pattern, cases[i].path);
		assert_int_equal(glob_match(cases[i].pattern, cases[i].path, strlen(cases[i].path)),
				 cases[i].matches);
	}
}

static void a_hostile_glob_takes_no_exponential_time(void **state)
{
	char pattern[1024] = "", path[2048] = "";
	size_t n = 0;
	for (int i = 0; i < 120; i++)
		n += (size_t)snprintf(pattern + n, sizeof pattern - n, i < 60 ? "**/*a*/" : "**/");
	(void)snprintf(pattern + n, sizeof pattern - n, "b");
	for (n = 0; n < 1800; n += 2)
		(void)snprintf(path + n, sizeof path - n, "a/");
	(void)snprintf(path + n, sizeof path - n, "a");
	assert_null(glob_error(pattern));
	assert_false(glob_match(pattern, path, strlen(path)));
}

static void broken_globs_are_named(void **state)
{
	assert_string_equal(glob_error(""), "is empty");
	assert_string_equal(glob_error("[a"), "has a '[' without its ']'");
	assert_string_equal(glob_error("[a/b]"), "has a '[' without its ']'");
	assert_string_equal(glob_error("a\\"), "ends in a backslash");
	assert_string_equal(glob_error("a//b"), "has an empty component");
	assert_string_equal(glob_error("a\\/b"), "has a backslash before a slash");
	assert_null(glob_error("[]a]"));
	assert_null(glob_error("\\[a"));
	assert_true(glob_match("\\[a", "[a", 2));
}

/* The escaped '[' was taken for the start of a class that hid the broken one, and matching read past the pattern. */
static void a_broken_class_behind_an_escaped_bracket_is_refused(void **state)
{
	assert_string_equal(glob_error("\\[\\\\\\\\[]"), "has a '[' without its ']'");
}

static void exclude_wins_over_include(void **state)
{
	struct dataset_file *f = parsed(full);
	const struct dataset_source *s = &f->datasets[0]->sources[0];
	assert_true(dataset_source_takes(s, "train/x.jpg", 11));
	assert_false(dataset_source_takes(s, "train/x.tmp", 11));
	assert_false(dataset_source_takes(s, "test/x.jpg", 10));
	assert_true(dataset_source_takes(&f->datasets[0]->sources[1], "anything", 8));
	(void)dataset_file_free(f);
}

/* ---- messages ---- */

static void a_dataset_survives_the_way_through_a_message(void **state)
{
	struct dataset_file *f = parsed(full);
	Larder__V1__Dataset *m;
	struct dataset *d;
	struct err err = {0};
	f->datasets[0]->generation = 5;
	assert_int_equal(dataset_to_message(f->datasets[0], &m), 0);
	size_t len = larder__v1__dataset__get_packed_size(m);
	uint8_t *packed = malloc(len);
	(void)larder__v1__dataset__pack(m, packed);
	larder__v1__dataset__free_unpacked(m, NULL);
	m = larder__v1__dataset__unpack(NULL, len, packed);
	free(packed);
	assert_non_null(m);
	assert_int_equal(dataset_from_message(m, &d, &err), 0);
	assert_full(d);
	assert_int_equal(d->generation, 5);
	assert_true(dataset_config_hash(d) == dataset_config_hash(f->datasets[0]));
	larder__v1__dataset__free_unpacked(m, NULL);
	(void)dataset_free(d);
	(void)dataset_file_free(f);
}

static void refused(const Larder__V1__Dataset *m, const char *words)
{
	struct dataset *d = NULL;
	struct err err = {0};
	assert_true(dataset_from_message(m, &d, &err) < 0);
	assert_string_equal(err.text, words);
}

static void a_message_is_trusted_no_more_than_a_file(void **state)
{
	struct dataset_file *f = parsed(full);
	Larder__V1__Dataset *m;
	assert_int_equal(dataset_to_message(f->datasets[0], &m), 0);
	char *kept = m->name;
	m->name = (char *)"../x";
	refused(m, "metadata.name: \"../x\" is not a DNS label: 1 to 63 of a-z, 0-9 and '-'");
	m->name = (char *)"";
	refused(m, "metadata.name is missing");
	m->name = kept;
	kept = m->sources[1]->mount_path;
	m->sources[1]->mount_path = (char *)"/../etc";
	refused(m, "spec.sources[1].mountPath: \"/../etc\" is not an absolute path like / or /labels");
	m->sources[1]->mount_path = kept;
	m->sources[0]->timeout_ns = -1;
	refused(m, "spec.sources[0].timeout: must be from 1ms to 1h");
	m->sources[0]->timeout_ns = 0;
	m->sources[0]->s3->addressing = (Larder__V1__S3Source__Addressing)-1;
	refused(m, "spec.sources[0].s3.addressing: must be from 0 to 2");
	m->sources[0]->s3->addressing = 0;
	m->cache->tiers[0] = (Larder__V1__Tier)9;
	refused(m, "spec.cache.tiers: 9 is not a valid tier");
	m->cache->tiers[0] = LARDER__V1__TIER__TIER_DRAM;
	refused(m, "spec.cache.tiers: DRAM is listed twice");
	m->cache->tiers[0] = LARDER__V1__TIER__TIER_NVME;
	m->access->mode = 070000;
	refused(m, "spec.access.mode: must be from 0001 to 7777");
	larder__v1__dataset__free_unpacked(m, NULL);
	(void)dataset_file_free(f);
}

static void a_source_without_a_store_is_refused_in_a_message_too(void **state)
{
	Larder__V1__Dataset m = LARDER__V1__DATASET__INIT;
	Larder__V1__Source s = LARDER__V1__SOURCE__INIT, *sources[] = {&s};
	m.name = (char *)"a";
	m.n_sources = 1;
	m.sources = sources;
	refused(&m,
		"spec.sources[0] has no store; it needs exactly one of: s3, http, file, gcs, azure, hdfs, huggingFace, oci, pvc");
}

static void an_http_source_survives_the_way_through_a_message(void **state)
{
	struct dataset_file *f = parsed(
		NAMED
		"spec:\n  sources: [{http: {url: \"https://h:1/l?t=x\", index: List}, secretRef: {name: s}}]\n");
	Larder__V1__Dataset *m = NULL;
	struct dataset *d = NULL;
	char text[64];

	assert_int_equal(dataset_to_message(f->datasets[0], &m), 0);
	assert_int_equal(dataset_from_message(m, &d, NULL), 0);
	assert_int_equal(d->sources[0].kind, SOURCE_HTTP);
	assert_string_equal(d->sources[0].http.url, "https://h:1/l?t=x");
	assert_int_equal(d->sources[0].http.index, SOURCE_INDEX_LIST);
	assert_int_equal(dataset_config_hash(d), dataset_config_hash(f->datasets[0]));
	d->sources[0].http.index = SOURCE_INDEX_SINGLE;
	assert_int_not_equal(dataset_config_hash(d), dataset_config_hash(f->datasets[0]));
	(void)dataset_source_text(&d->sources[0], text, sizeof text);
	assert_string_equal(text, "https://h:1/l");
	CLEANUP(free_str) char *domain = dataset_trust_domain(d, 0);
	assert_string_equal(domain, "http|https://h:1/l?t=x|secret|default|s");
	m->sources[0]->http->index = (Larder__V1__HttpSource__Index)9;
	refused(m, "spec.sources[0].http.index: must be from 0 to 3");
	larder__v1__dataset__free_unpacked(m, NULL);
	(void)dataset_free(d);
	(void)dataset_file_free(f);
}

static void how_a_bucket_is_reached_survives_the_way_through_a_message(void **state)
{
	struct dataset_file *f = parsed(NAMED "spec:\n  sources: [{s3: {bucket: data, profile: team-a, "
					      "caSecretRef: {name: ca}, proxy: \"http://p:3128/\"}}]\n");
	Larder__V1__Dataset *m = NULL;
	struct dataset *d = NULL;

	assert_int_equal(dataset_to_message(f->datasets[0], &m), 0);
	assert_int_equal(dataset_from_message(m, &d, NULL), 0);
	assert_string_equal(d->sources[0].s3.profile, "team-a");
	assert_string_equal(d->sources[0].s3.ca_secret, "ca");
	assert_string_equal(d->sources[0].s3.proxy, "http://p:3128/");
	CLEANUP(free_str) char *domain = dataset_trust_domain(d, 0);
	assert_string_equal(domain, "s3||us-east-1|data|node|team-a");
	larder__v1__dataset__free_unpacked(m, NULL);
	(void)dataset_free(d);
	(void)dataset_file_free(f);
}

static void one_identity_shares_only_what_the_user_has_left_open(UNUSED void **state)
{
	static const char *const rest[] = {"]", "], cache: {shareNodeSources: false}",
					   "], cache: {placement: Local}",
					   ", {mountPath: /f, file: {path: /f}}]"};

	for (size_t i = 0; i < LENGTH(rest); i++) {
		char text[300];

		(void)snprintf(text, sizeof text,
			       "apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: d}\n"
			       "spec: {sources: [{s3: {bucket: data}}%s}\n",
			       rest[i]);
		CLEANUP(dataset_file_free) struct dataset_file *f = parsed(text);
		dataset_assume_same_identity(f->datasets[0]);
		assert_int_equal(f->datasets[0]->cache.share_node_sources, i == 0);
	}
}

static const char *variables; /* the names that are set, each between spaces */

static char *fake_getenv(const char *name)
{
	static char value[] = "true";
	CLEANUP(free_str) char *word = mem_printf(" %s ", name);

	return strstr(variables, word) ? value : NULL;
}

static void only_an_identity_of_the_common_environment_is_shared_unasked(void **state)
{
#define SAME " LARDER_SAME_ENVIRONMENT "
	static const char s3[] = "s3: {bucket: data}}]", gcs[] = "gcs: {bucket: data}}]",
			  azure[] = "azure: {account: abc, container: data}}]";
	static const struct {
		const char *spec, *variables;
		bool is_shared;
	} cases[] = {
		{s3, SAME, false},
		{s3, " AWS_ACCESS_KEY_ID ", false},
		{s3, SAME "AWS_ACCESS_KEY_ID ", true},
		{s3, SAME "AWS_PROFILE ", false},
		{s3, SAME "AWS_ROLE_ARN ", false},
		{s3, SAME "AWS_ROLE_ARN AWS_WEB_IDENTITY_TOKEN_FILE ", true},
		{s3, SAME "AWS_CONTAINER_CREDENTIALS_FULL_URI ", false},
		{s3, SAME "AWS_CONTAINER_CREDENTIALS_FULL_URI AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE ", true},
		{gcs, SAME "AWS_ACCESS_KEY_ID ", false},
		{gcs, SAME "GOOGLE_APPLICATION_CREDENTIALS ", true},
		{azure, SAME "AZURE_CLIENT_ID ", false},
		{azure, SAME "AZURE_FEDERATED_TOKEN_FILE ", true},
		{"file: {path: /f}}]", SAME "AWS_ACCESS_KEY_ID ", false},
		{"s3: {bucket: data}}], cache: {shareNodeSources: false}", SAME "AWS_ACCESS_KEY_ID ", false},
		{"s3: {bucket: data}}], cache: {shareNodeSources: true}", "", true},
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		CLEANUP(free_str)
		char *text =
			mem_printf("apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: d}\n"
				   "spec: {sources: [{%s}\n",
				   cases[i].spec);
		CLEANUP(dataset_file_free) struct dataset_file *f = parsed(text);
		CLEANUP(dataset_free) struct dataset *d = NULL;
		Larder__V1__Dataset *m = NULL;

		assert_int_equal(dataset_to_message(f->datasets[0], &m), 0);
		assert_int_equal(dataset_from_message(m, &d, NULL), 0);
		larder__v1__dataset__free_unpacked(m, NULL);
		variables = cases[i].variables;
		assert_int_equal(dataset_source_is_shared(d, d->sources, fake_getenv), cases[i].is_shared);
	}
}

static void not_reading_posix_metadata_survives_a_message(void **state)
{
	struct dataset_file *f = parsed(SPEC "  write: {readPosixMetadata: false}\n");
	Larder__V1__Dataset *m = NULL;
	struct dataset *d = NULL;

	assert_int_equal(dataset_to_message(f->datasets[0], &m), 0);
	assert_int_equal(dataset_from_message(m, &d, NULL), 0);
	assert_true(d->write.skips_posix_metadata);
	larder__v1__dataset__free_unpacked(m, NULL);
	(void)dataset_free(d);
	(void)dataset_file_free(f);
}

static void a_secret_survives_the_way_through_a_message(void **state)
{
	struct dataset_file *f = parsed(
		SECRET
		"data: {AWS_ACCESS_KEY_ID: QUtJQQ==, token: eA==}\n"
		"stringData: {AWS_SECRET_ACCESS_KEY: geheim, token: wins, ca.crt: \"-----BEGIN\\n\"}\n");
	Larder__V1__Credential *m;
	struct secret *s;
	struct err err = {0};
	struct source_credential c;
	assert_int_equal(secret_to_message(f->secrets[0], &m), 0);
	assert_int_equal(secret_from_message(m, &s, &err), 0);
	(void)secret_message_free(m);
	secret_credential(s, &c);
	assert_string_equal(s->namespace_, "default");
	assert_string_equal(c.access_key, "AKIA");
	assert_string_equal(c.secret_key, "geheim");
	assert_string_equal(c.token, "wins");
	assert_string_equal(c.ca_pem, "-----BEGIN\n");
	assert_null(c.username);
	secret_credential(NULL, &c);
	assert_null(c.access_key);
	(void)secret_free(s);
	(void)dataset_file_free(f);
}

static void quotas_survive_the_way_through_a_message_that_is_trusted_no_more_than_a_file(void **state)
{
	struct dataset_file *f =
		parsed(QUOTA("team", "namespaces: [vision, nlp], floor: 100Gi, limit: 500Gi") "---\n" QUOTA(
			"web", "namespaces: [web], floor: 1k"));
	Larder__V1__Quotas *m;
	struct quota *q[QUOTAS_MAX];
	size_t count;
	struct err err = {0};
	assert_int_equal(f->quota_count, 2);
	assert_int_equal(quotas_to_message((const struct quota *const *)f->quotas, 2, 7, &m), 0);
	(void)dataset_file_free(f);
	assert_int_equal(m->generation, 7);
	assert_int_equal(quotas_from_message(m, q, &count, NULL), 0);
	assert_int_equal(count, 2);
	assert_string_equal(q[0]->name, "team");
	assert_int_equal(q[0]->namespaces.count, 2);
	assert_true(quota_has(q[0], "vision") && quota_has(q[0], "nlp") && !quota_has(q[0], "nl"));
	assert_true(q[0]->floor_bytes == 100ULL << 30);
	assert_true(q[0]->limit_bytes == 500ULL << 30);
	assert_int_equal(q[1]->limit_bytes, 0);
	(void)quota_free(q[0]);
	(void)quota_free(q[1]);
	Larder__V1__Quota *team = m->quotas[0];
	team->floor_bytes = team->limit_bytes + 1;
	assert_int_equal(quotas_from_message(m, q, &count, &err), -EINVAL);
	assert_non_null(strstr(err.text, "the floor must not exceed the limit"));
	team->limit_bytes = UINT64_MAX;
	assert_int_equal(quotas_from_message(m, q, &count, &err), -EINVAL);
	assert_string_equal(err.text, "spec.limit: must be from 1 to 8191Pi");
	team->limit_bytes = 0;
	team->namespaces[1][0] = 'N';
	assert_int_equal(quotas_from_message(m, q, &count, &err), -EINVAL);
	assert_non_null(strstr(err.text, "spec.namespaces: \"Nlp\" is not a DNS label"));
	memcpy(team->namespaces[1], "web", 4);
	assert_int_equal(quotas_from_message(m, q, &count, &err), -EEXIST);
	assert_string_equal(
		err.text, "namespace web is in both CacheQuota team and CacheQuota web; only one is allowed");
	larder__v1__quotas__free_unpacked(m, NULL);
}

static void identity_is_that_of_store_and_principal(void **state)
{
	struct dataset_file *f = parsed(full), *g = parsed(SPEC);
	char *a = dataset_trust_domain(f->datasets[0], 0), *b = dataset_trust_domain(g->datasets[0], 0);
	char *c = dataset_trust_domain(f->datasets[0], 1);
	assert_string_equal(a, "s3|https://h:9000||corp-data/imagenet/|secret|vision|imagenet-s3");
	assert_string_equal(b, "s3||us-east-1|data|anonymous");
	assert_string_equal(c, "file|/mnt/nfs/shared");
	(void)mem_free(a);
	(void)mem_free(b);
	(void)mem_free(c);
	uint64_t before = dataset_config_hash(g->datasets[0]);
	g->datasets[0]->cache.pin = true;
	assert_true(dataset_config_hash(g->datasets[0]) == before);
	g->datasets[0]->sources[0].s3.bucket[0] = 'b';
	assert_true(dataset_config_hash(g->datasets[0]) != before);
	(void)dataset_file_free(f);
	(void)dataset_file_free(g);
}

static void running_out_of_memory_anywhere_is_answered_with_enomem(void **state)
{
	char text[sizeof full + 300];
	(void)snprintf(text, sizeof text, "%s---\n%s", full, SECRET "data: {token: YWJj}\n");
	int r = -ENOMEM;
	for (int64_t n = 0; r != 0; n++) {
		struct dataset_file *f = NULL;
		struct dataset *d = NULL;
		struct secret *s = NULL;
		Larder__V1__Dataset *m = NULL;
		Larder__V1__Credential *c = NULL;
		struct err err = {0};
		mem_fail_after(n, 0);
		r = dataset_file_parse("d", text, strlen(text), &f, &err);
		if (r == 0)
			r = dataset_to_message(f->datasets[0], &m);
		if (r == 0)
			r = dataset_from_message(m, &d, &err);
		if (r == 0)
			r = secret_to_message(f->secrets[0], &c);
		if (r == 0)
			r = secret_from_message(c, &s, &err);
		mem_fail_after(-1, 0);
		assert_true(r == 0 || r == -ENOMEM);
		assert_true(n < 5000);
		if (m)
			larder__v1__dataset__free_unpacked(m, NULL);
		(void)secret_message_free(c);
		(void)dataset_free(d);
		(void)secret_free(s);
		(void)dataset_file_free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_full_dataset_is_read_field_by_field),
		cmocka_unit_test(what_is_not_given_gets_its_default),
		cmocka_unit_test(several_documents_and_json_are_read),
		cmocka_unit_test(every_mistake_is_answered_word_for_word),
		cmocka_unit_test(a_secret_never_shows_in_an_error),
		cmocka_unit_test(a_file_over_the_limit_is_refused_unread),
		cmocka_unit_test(numbers_are_read_as_people_write_them),
		cmocka_unit_test(every_row_of_the_table_has_a_parent_and_a_sentence),
		cmocka_unit_test(the_parser_and_the_patterns_for_the_api_server_agree),
		cmocka_unit_test(globs_match_whole_paths),
		cmocka_unit_test(a_hostile_glob_takes_no_exponential_time),
		cmocka_unit_test(broken_globs_are_named),
		cmocka_unit_test(a_broken_class_behind_an_escaped_bracket_is_refused),
		cmocka_unit_test(exclude_wins_over_include),
		cmocka_unit_test(a_dataset_survives_the_way_through_a_message),
		cmocka_unit_test(a_message_is_trusted_no_more_than_a_file),
		cmocka_unit_test(a_source_without_a_store_is_refused_in_a_message_too),
		cmocka_unit_test(how_a_bucket_is_reached_survives_the_way_through_a_message),
		cmocka_unit_test(an_http_source_survives_the_way_through_a_message),
		cmocka_unit_test(one_identity_shares_only_what_the_user_has_left_open),
		cmocka_unit_test(only_an_identity_of_the_common_environment_is_shared_unasked),
		cmocka_unit_test(not_reading_posix_metadata_survives_a_message),
		cmocka_unit_test(a_secret_survives_the_way_through_a_message),
		cmocka_unit_test(
			quotas_survive_the_way_through_a_message_that_is_trusted_no_more_than_a_file),
		cmocka_unit_test(identity_is_that_of_store_and_principal),
		cmocka_unit_test(running_out_of_memory_anywhere_is_answered_with_enomem),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
