#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include <errno.h>
#include <string.h>

#include "csi-driver/csi/terms.h"

#define OF_CSI "csi.storage.k8s.io/"

static struct terms terms;
static struct err why;

/* @text: keys and values in turn, with blanks between them. */
static int read_terms(int (*reader)(struct pairs, struct terms *, struct err *), const char *text)
{
	Csi__V1__Pair pairs[8], *list[8];
	char copy[2 * TERMS_FOLDER_MAX], *rest = copy;
	size_t count = 0;

	for (memcpy(copy, text, strlen(text) + 1); rest; count++) {
		list[count] = &pairs[count];
		pairs[count].key = strsep(&rest, " ");
		pairs[count].value = strsep(&rest, " ");
	}
	terms = (struct terms){.gid = 0};
	return reader((struct pairs){list, count}, &terms, &why);
}

static void assert_refused(int r, const char *words)
{
	assert_int_equal(r, -EINVAL);
	if (!strstr(why.text, words))
		fail_msg("\"%s\" lacks \"%s\"", why.text, words);
}

static void a_volume_names_a_folder_inside_a_dataset(UNUSED void **state)
{
	static const char *const rows[][2] = {
		{"subPath a", "names no dataset"},
		{"dataset a/b/c", "is not [NAMESPACE/]NAME"},
		{"dataset /b", "is not [NAMESPACE/]NAME"},
		{"dataset a subPath b/../../c", "not contain . or .."},
		{"dataset a subPath ./b", "not contain . or .."},
		{"dataset a readOnly flase", "did you mean \"false\""},
		{"dataset a datasetSpec {}x", "must be a JSON object"},
		{"dataset a datasetSpec {\"write\":{}}", "spec.sources is missing"},
		{"dataset a enforceSize true", "for the volumes of a StorageClass"},
		{"dataset a size 1Gi", "not a positive number"},
		{"dataset a overlay 1Ki", "at least 1Mi"},
		{"dataset a overlay 1Gi readOnly true", "cannot be combined"},
		{"dataset a onDelete delete " OF_CSI "ephemeral true", "for the volumes of a StorageClass"},
		{"dataset a profile smallfiles", "did you mean \"SmallFiles\""},
		{"dataset other/a " OF_CSI "ephemeral true", "its pod's namespace"},
	};

	for (size_t i = 0; i < LENGTH(rows); i++)
		assert_refused(read_terms(terms_of_volume, rows[i][0]), rows[i][1]);
	assert_int_equal(
		read_terms(terms_of_volume, "dataset a subPath //b//..c/ " OF_CSI "pod.namespace ns"), 0);
	assert_string_equal(terms.namespace_, "ns");
	assert_string_equal(terms.folder, "b/..c");
}

static void a_class_has_the_names_of_its_claim_put_in(UNUSED void **state)
{
	char text[2 * TERMS_FOLDER_MAX] = "dataset a subPath ";

	assert_int_equal(read_terms(terms_of_class,
				    "dataset ${pvc.name} subPath $x/${pvc.namespace}-${pvc.name} " OF_CSI
				    "pvc/name claim " OF_CSI "pvc/namespace ns"),
			 0);
	assert_string_equal(terms.name, "claim");
	assert_string_equal(terms.folder, "$x/ns-claim");
	assert_refused(read_terms(terms_of_class, "dataset ${pvc.name}"), "--extra-create-metadata");
	assert_refused(read_terms(terms_of_class, "dataset ${pvc.name"), "did you mean \"${pvc.name}\"");
	assert_int_equal(
		read_terms(
			terms_of_class,
			"datasetSpec {\"write\":{},\"sources\":[{\"file\":{\"path\":\"/${pv.name}\"}}]} " OF_CSI
			"pv/name pvc-1"),
		0);
	assert_string_equal(terms.name, "pvc-1");
	assert_non_null(strstr(terms.spec, "\"/pvc-1\""));
	assert_refused(read_terms(terms_of_class, "dataset a subPath same enforceSize true"),
		       "subPath with ${pvc.name}");
	assert_refused(read_terms(terms_of_class, "dataset a size 1"), "has no size");
	assert_int_equal(read_terms(terms_of_class,
				    "dataset a subPath ${pv.name} enforceSize true " OF_CSI "pv/name pvc-1"),
			 0);
	assert_true(terms_limit_directory(&terms));
	assert_refused(read_terms(terms_of_class, "dataset a subPath same onDelete delete"),
		       "with ${pv.name}");
	memset(text + strlen(text), 'x', TERMS_FOLDER_MAX + 9);
	assert_refused(read_terms(terms_of_class, text), "more than 1023 bytes");
}

static void only_a_volume_with_files_of_its_own_can_be_filled(UNUSED void **state)
{
	static const struct {
		const char *class_, *refusal;
	} rows[] = {
		{"dataset a/b subPath claims/${pv.name}", NULL},
		{"datasetSpec {\"write\":{\"mode\":\"Scratch\"}}", NULL},
		{"datasetSpec {\"write\":{\"mode\":\"WriteBack\"},"
		 "\"sources\":[{\"s3\":{\"bucket\":\"data\",\"prefix\":\"${pv.name}\"}}]}",
		 NULL},
		{"datasetSpec {\"write\":{\"mode\":\"WriteBack\"},"
		 "\"sources\":[{\"s3\":{\"bucket\":\"data\"}}]}",
		 "new, empty volume"},
		{"dataset a/b", "new, empty volume"},
		{"dataset a/b subPath ${pv.name} readOnly true", "writable volumes"},
		{"datasets a,b", "writable volumes"},
	};
	char text[300];

	for (size_t i = 0; i < LENGTH(rows); i++) {
		(void)snprintf(text, sizeof text, "%s " OF_CSI "pv/name pvc-1", rows[i].class_);
		assert_int_equal(read_terms(terms_of_class, text), 0);
		if (rows[i].refusal)
			assert_refused(terms_check_fillable(&terms, "pvc-1", &why), rows[i].refusal);
		else
			assert_int_equal(terms_check_fillable(&terms, "pvc-1", &why), 0);
	}
	assert_refused(read_terms(terms_of_class, "dataset a fromSnapshot a/b/c"), "cannot name a source");
	assert_refused(read_terms(terms_of_volume, "dataset a fromDirectory a/b:/ " OF_CSI "ephemeral true"),
		       "cannot be restored");
}

static void access_modes_and_mount_options_are_checked(UNUSED void **state)
{
	Csi__V1__Use use = CSI__V1__USE__INIT;
	Csi__V1__MountUse mount = CSI__V1__MOUNT_USE__INIT;
	Csi__V1__AccessMode mode = CSI__V1__ACCESS_MODE__INIT;
	char noexec[] = "noexec", suid[] = "suid", group[] = "2000", *flags[] = {noexec, suid};

	use.mount = &mount;
	assert_refused(terms_of_use(&use, &terms, &why), "is missing");
	use.access_mode = &mode;
	mode.mode = CSI__V1__ACCESS_MODE__MODE__MULTI_NODE_MULTI_WRITER;
	assert_int_equal(terms_of_use(&use, &terms, &why), 0);
	assert_true(terms.needs_write && !terms.read_only);
	mode.mode = CSI__V1__ACCESS_MODE__MODE__MULTI_NODE_SINGLE_WRITER;
	assert_refused(terms_of_use(&use, &terms, &why), "ReadOnlyMany");
	mode.mode = CSI__V1__ACCESS_MODE__MODE__MULTI_NODE_READER_ONLY;
	mount.volume_mount_group = group;
	mount.mount_flags = flags;
	mount.n_mount_flags = 1;
	assert_int_equal(terms_of_use(&use, &terms, &why), 0);
	assert_true(terms.read_only && terms.noexec && terms.gid == 2000 && !terms.exclusive);
	mount.n_mount_flags = 2;
	assert_refused(terms_of_use(&use, &terms, &why), "\"suid\" is not a supported mount option");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_volume_names_a_folder_inside_a_dataset),
		cmocka_unit_test(a_class_has_the_names_of_its_claim_put_in),
		cmocka_unit_test(only_a_volume_with_files_of_its_own_can_be_filled),
		cmocka_unit_test(access_modes_and_mount_options_are_checked),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
