#include "cli/path_list.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/dataset/glob.h"
#include "common/manifest/key.h"

#define PART_BYTES_MAX (3u << 20)
#define PART_PATHS_MAX 250000u

struct path_list path_list_part(const struct path_list *l, size_t first)
{
	struct path_list part = {.paths = l->count ? l->paths + first : NULL};

	for (size_t at = first, bytes = 0; at < l->count && part.count < PART_PATHS_MAX; at++, part.count++) {
		bytes += l->paths[at].len;
		if (bytes > PART_BYTES_MAX)
			break;
	}
	return part;
}

void path_list_done(struct path_list *l)
{
	(void)mem_free(l->text);
	(void)mem_free(l->paths);
	*l = (struct path_list){.text = NULL};
}

static int too_much(const char *file, struct err *err)
{
	return err_set(err, -EFBIG, "%s: a list is limited to %u MiB and %u lines; split it, or use a glob",
		       file, PATH_LIST_BYTES_MAX >> 20, PATH_LIST_LINES_MAX);
}

/* One line, without its end. */
static int add_line(struct path_list *l, char *line, size_t len, size_t number, const char *file,
		    struct err *err)
{
	/* `find .` starts with the directory itself, and then names all that is in it. */
	if (strspn(line, " \t") >= len || (len <= 2 && memcmp(line, "./", len) == 0))
		return 0;
	line += glob_trim(line, &len) - line;
	if (!len || !manifest_path_valid(line, len))
		return err_set(err, -EINVAL,
			       "%s:%zu: not a valid file path; write it as larder ls -R shows it", file,
			       number);
	l->paths[l->count++] = (ProtobufCBinaryData){.data = (uint8_t *)line, .len = len};
	return 0;
}

/* By their bytes, with a directory directly before its contents; of equal ones the earlier first. */
static int order(const void *a, const void *b)
{
	const ProtobufCBinaryData *x = *(ProtobufCBinaryData *const *)a,
				  *y = *(ProtobufCBinaryData *const *)b;

	for (size_t i = 0; i < MIN(x->len, y->len); i++)
		if (x->data[i] != y->data[i])
			return x->data[i] == '/' ? -1 : y->data[i] == '/' ? 1 : x->data[i] - y->data[i];
	if (x->len != y->len)
		return x->len < y->len ? -1 : 1;
	return x < y ? -1 : x > y;
}

/* Drops paths that are repeated or lie in a listed directory, as they would be counted twice. The rest keep their order: what is
 * named first is loaded first. 0, -ENOMEM. */
static int drop_repeated(struct path_list *l)
{
	ProtobufCBinaryData **sorted = mem_calloc(l->count, sizeof *sorted);
	size_t kept = 0;

	if (!sorted)
		return -ENOMEM;
	for (size_t i = 0; i < l->count; i++)
		sorted[i] = &l->paths[i];
	qsort(sorted, l->count, sizeof *sorted, order);
	for (size_t i = 1, last = 0; i < l->count; i++) {
		size_t len = sorted[last]->len;
		if (sorted[i]->len >= len && memcmp(sorted[i]->data, sorted[last]->data, len) == 0 &&
		    (sorted[i]->len == len || sorted[i]->data[len] == '/'))
			sorted[i]->len = 0;
		else
			last = i;
	}
	for (size_t i = 0; i < l->count; i++)
		if (l->paths[i].len)
			l->paths[kept++] = l->paths[i];
	l->count = kept;
	(void)mem_free(sorted);
	return 0;
}

static int parse(struct path_list *l, size_t len, const char *file, struct err *err)
{
	int separator = memchr(l->text, 0, len) ? 0 : '\n'; /* find -print0 */
	size_t lines = 1;

	for (const char *p = l->text; (p = memchr(p, separator, len - (size_t)(p - l->text))) != NULL; p++)
		lines++;
	if (lines > PATH_LIST_LINES_MAX)
		return too_much(file, err);
	l->paths = mem_calloc(lines, sizeof *l->paths);
	if (!l->paths)
		return err_set(err, -ENOMEM, "out of memory");
	char *line = l->text, *end = l->text + len;
	int r = 0;
	for (size_t number = 1; !r && line < end; number++) {
		char *stop = memchr(line, separator, (size_t)(end - line));
		r = add_line(l, line, (size_t)((stop ? stop : end) - line), number, file, err);
		line = stop ? stop + 1 : end;
	}
	if (!r && !l->count)
		return err_set(err, -EINVAL, "%s: contains no paths", file);
	return r ? r : drop_repeated(l) ? err_set(err, -ENOMEM, "out of memory") : 0;
}

int path_list_read(const char *file, struct path_list *ret, struct err *err)
{
	struct path_list l = {.text = NULL};
	size_t len;
	int r = text_file_read(file, PATH_LIST_BYTES_MAX, &l.text, &len);

	if (strcmp(file, "-") == 0)
		file = "standard input";
	if (r)
		return r == -EFBIG ? too_much(file, err) : err_set(err, r, "%s: %s", file, err_text(r));
	r = parse(&l, len, file, err);
	if (r)
		path_list_done(&l);
	else
		*ret = l;
	return r;
}
