/*
 * Any text as the attribute `datasets`. What is accepted names valid datasets, and directories that stay below the volume.
 *
 * Decoders: common/kube/volume_members.c
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/kube/volume_members.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_strndup(size ? (const char *)data : "", size);
	struct volume_members members;
	char dataset[DATASET_FULL_MAX];

	if (!text)
		return 0;
	int r = volume_members_parse(text, &members, NULL);
	CHECK((r == 0) == (members.count > 0));
	CHECK(!volume_members_include(text, "home", "no dataset"));
	for (const struct volume_member *m = members.items; m < members.items + members.count; m++) {
		CHECK(m->directory[0] && m->directory[0] != '.' && !strchr(m->directory, '/'));
		CHECK(dataset_label_valid(m->name));
		volume_member_dataset(m, "home", dataset);
		CHECK(volume_members_include(text, "home", dataset));
	}
	return 0;
}
