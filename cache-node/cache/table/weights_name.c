#include "cache-node/cache/table/weights_name.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/attr.h"
#include "common/base/bytes.h"

#define SEPARATOR "-of-"

static void find_shard_number(const char *path, const char *name, struct weights_name *ret)
{
	for (const char *end = name; (end = strstr(end, SEPARATOR)) != NULL; end++) {
		const char *start = end, *total = end + strlen(SEPARATOR);
		unsigned long shards = isdigit((uint8_t)*total) ? strtoul(total, NULL, 10) : 0;

		while (start > name && isdigit((uint8_t)start[-1]))
			start--;
		if (start == end || start == name || start[-1] != '-' || !shards ||
		    shards > WEIGHTS_SHARDS_MAX)
			continue;
		ret->shards = (uint32_t)shards;
		ret->number_at = (size_t)(start - path);
		ret->number_end = (size_t)(end - path);
	}
}

bool weights_name_parse(const char *path, struct weights_name *ret)
{
	/* A GGUF header includes the tokenizer. PyTorch's files are ZIP archives, with a directory at the end. */
	static const struct {
		const char *extension, *stem;
		uint64_t header_mib, footer_mib;
	} formats[] = {{".safetensors", "", 2, 0},
		       {".gguf", "", 16, 0},
		       {".pt", "", 2, 1},
		       {".pth", "", 2, 1},
		       {".bin", "pytorch_model", 2, 1}};
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path,
		   *extension = strrchr(name, '.');

	*ret = (struct weights_name){.shards = 1};
	for (size_t i = 0; extension && i < LENGTH(formats); i++) {
		if (strcmp(extension, formats[i].extension) != 0 || !strstr(name, formats[i].stem))
			continue;
		*ret = (struct weights_name){.header_bytes = formats[i].header_mib << 20,
					     .footer_bytes = formats[i].footer_mib << 20,
					     .shards = 1};
		find_shard_number(path, name, ret);
		return true;
	}
	return false;
}

bool weights_name_sniff(const uint8_t *start, size_t length, struct weights_name *ret)
{
	static constexpr uint64_t SAFETENSORS_HEADER_MAX = 100'000'000;

	if (length < 10)
		return false;
	if (get_le64(start) <= SAFETENSORS_HEADER_MAX && memcmp(start + 8, "{\"", 2) == 0)
		return weights_name_parse(".safetensors", ret);
	return memcmp(start, "GGUF", 4) == 0 && weights_name_parse(".gguf", ret);
}

bool weights_name_same_model(const char *a, const char *b)
{
	struct weights_name x, y;

	if (strcmp(a, b) == 0)
		return true;
	return weights_name_parse(a, &x) && weights_name_parse(b, &y) && x.number_at == y.number_at &&
	       memcmp(a, b, x.number_at) == 0 && strcmp(a + x.number_end, b + y.number_end) == 0;
}
