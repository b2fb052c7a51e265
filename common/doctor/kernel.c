#include "common/doctor/kernel.h"

#include <string.h>

#include "common/doctor/report.h"
#include "common/fuse_kernel.h"

static _Atomic int64_t offered = -1;

void doctor_note_kernel(uint32_t flags2, bool is_private)
{
	offered = flags2 | (is_private ? FUSE_INIT2_ALLOW_IDMAP : 0);
}

void doctor_add_kernel(struct doctor_report *r)
{
	static const struct {
		uint32_t flag;
		const char *name;
	} features[] = {{FUSE_INIT2_PASSTHROUGH, "passthrough"},
			{FUSE_INIT2_HAS_RESEND, "resend"},
			{FUSE_INIT2_DIRECT_IO_ALLOW_MMAP, "direct I/O mmap"},
			{FUSE_INIT2_HAS_EXPIRE_ONLY, "entry expiry"},
			{FUSE_INIT2_ALLOW_IDMAP, "idmapped mounts"}};
	int64_t flags = offered;
	char missing[128] = "";

	for (size_t i = 0; i < LENGTH(features); i++) {
		size_t len = strlen(missing);
		if (!(flags & features[i].flag))
			(void)snprintf(missing + len, sizeof missing - len, "%s%s", len ? ", " : "",
				       features[i].name);
	}
	if (flags < 0)
		(void)doctor_add(r, DOCTOR_KERNEL, DOCTOR_UNKNOWN,
				 "run larder doctor without arguments on this machine",
				 "the FUSE flags show only in a mount");
	else if (*missing)
		(void)doctor_add(
			r, DOCTOR_KERNEL, DOCTOR_WARNING,
			"larder doctor without arguments says what each costs; use Linux 6.12 or newer",
			"FUSE lacks %s", missing);
	else
		(void)doctor_add(r, DOCTOR_KERNEL, DOCTOR_OK, "", "FUSE has every flag that Larder uses");
}
