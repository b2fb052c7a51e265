#include "cache-node/cache/table/code_name.h"

#include <string.h>

#include "common/base/attr.h"
#include "common/base/text.h"

static bool is_version(const char *text)
{
	return !text[strspn(text, ".0123456789")];
}

enum code_kind code_kind_of(const char *path)
{
	static const char *const modules[] = {".py",  ".pyc", ".js",  ".mjs",   ".cjs", ".rb",  ".pm",
					      ".lua", ".jl",  ".php", ".class", ".h",   ".hpp", ".cuh"};
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path,
		   *suffix = strrchr(name, '.');

	for (size_t i = 0; suffix && i < LENGTH(modules); i++)
		if (strcmp(suffix, modules[i]) == 0)
			return CODE_MODULE;
	for (const char *so = name; (so = strstr(so, ".so")); so++)
		if (!so[3] || (so[3] == '.' && is_version(so + 3)))
			return CODE_LIBRARY;
	bool is_in_bin =
		text_after(path, "bin/") == name || (name - path > 4 && text_after(name - 5, "/bin/"));

	return is_in_bin && is_version(strchrnul(name, '.')) ? CODE_LIBRARY : CODE_NONE;
}
