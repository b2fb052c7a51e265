/*
 * Any text as a snapshot handle, and as the source of a clone. A handle that is accepted has one spelling, and a name that stays in
 * its directory.
 *
 * Decoders: common/kube/fill.c
 */
#include <string.h>

#include "api/volume.h"
#include "common/base/mem.h"
#include "common/kube/fill.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_strndup(size ? (const char *)data : "", size);
	char again[SNAPSHOT_HANDLE_BYTES];
	struct snapshot_handle h;
	struct fill_source source;

	if (!text)
		return 0;
	if (snapshot_handle_parse(text, &h, NULL) == 0) {
		CHECK(strcmp(snapshot_handle_format(&h, again), text) == 0);
		CHECK(h.name[0] && h.name[0] != '.' && !strchr(h.name, '/'));
	}
	CLEANUP(json_free)
	cJSON *volume =
		json_make("{'spec': {'csi': {'volumeAttributes': {'" VOLUME_FROM_DIRECTORY "': $s}}}}", text);
	if (fill_read_source(volume, &source))
		CHECK(source.directory && strncmp(text, source.dataset, strlen(source.dataset)) == 0);
	return 0;
}
