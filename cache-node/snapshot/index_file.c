#include "cache-node/snapshot/index_file.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/manifest/spool.h"

#define USUAL_LINE_BYTES 1024u

static int fail(struct err *err, int r)
{
	return err_set(err, r, "cannot keep the list of files in the node's state directory: %s",
		       err_text(r));
}

int index_file_new(int dir_fd, struct index_file **ret, struct err *err)
{
	CLEANUP(fd_close) int fd = spool_file(dir_fd);

	if (fd < 0)
		return fail(err, fd);
	*ret = mem_calloc(1, sizeof **ret);
	if (!*ret)
		return fail(err, -ENOMEM);
	(*ret)->fd = fd_take(&fd);
	return 0;
}

struct index_file *index_file_free(struct index_file *f)
{
	if (f)
		(void)fd_close(f->fd);
	return mem_free(f);
}

static int append(struct index_file *f, const void *bytes, size_t len, uint64_t *ret_position,
		  struct err *err)
{
	uint64_t position = atomic_fetch_add(&f->size, len);
	int r = fd_pwrite_full(f->fd, bytes, len, position);

	if (ret_position)
		*ret_position = position;
	return r ? fail(err, r) : 0;
}

int index_file_write(struct index_file *f, const void *bytes, size_t len, struct err *err)
{
	return append(f, bytes, len, NULL, err);
}

int index_file_add(struct index_file *f, const struct snapshot_entry *e, uint64_t *ret_position,
		   struct err *err)
{
	CLEANUP(free_str) char *line = snapshot_entry_format(e);

	return line ? append(f, line, strlen(line), ret_position, err) : fail(err, -ENOMEM);
}

/* Reads at most @room bytes, and sets *ret_len to those of them that are whole lines. */
static int read_lines(const struct index_file *f, uint64_t position, char *buffer, size_t room,
		      size_t *ret_len, struct err *err)
{
	ssize_t len = pread(f->fd, buffer, room, (off_t)position);
	const char *end = len > 0 ? memrchr(buffer, '\n', (size_t)len) : NULL;

	if (len < 0)
		return fail(err, -errno);
	*ret_len = end ? (size_t)(end + 1 - buffer) : 0;
	return end ? 0
		   : err_set(err, -ERR_CORRUPT, "a line is cut off, or longer than %u KiB",
			     SNAPSHOT_LINE_MAX >> 10);
}

static size_t first_line_len(const char *lines, size_t len)
{
	return (size_t)((const char *)memchr(lines, '\n', len) + 1 - lines);
}

int index_file_get(const struct index_file *f, uint64_t position, struct snapshot_entry *ret, struct err *err)
{
	CLEANUP(free_str) char *large = NULL;
	char small[USUAL_LINE_BYTES];
	size_t len = 0;
	int r = read_lines(f, position, small, sizeof small, &len, NULL);

	*ret = (struct snapshot_entry){0};
	if (r) {
		large = mem_alloc(SNAPSHOT_LINE_MAX);
		r = large ? read_lines(f, position, large, SNAPSHOT_LINE_MAX, &len, err) : fail(err, -ENOMEM);
	}
	const char *line = large ? large : small;
	return r ? r : snapshot_entry_parse(line, first_line_len(line, len), ret, err);
}

int index_file_each(const struct index_file *f, index_visit_fn *visit, void *ctx, struct err *err)
{
	CLEANUP(free_str) char *buffer = mem_alloc(SNAPSHOT_LINE_MAX);
	uint64_t number = 0;
	size_t len = 0;
	int r = buffer ? 0 : fail(err, -ENOMEM);

	for (uint64_t position = 0; !r && position < f->size; position += len) {
		r = read_lines(f, position, buffer, SNAPSHOT_LINE_MAX, &len, err);
		for (size_t at = 0, line_len; !r && at < len; at += line_len) {
			struct snapshot_entry e;

			number++;
			line_len = first_line_len(buffer + at, len - at);
			r = snapshot_entry_parse(buffer + at, line_len, &e, err);
			r = r ? err_wrap(err, r, "entry %" PRIu64, number) : visit(ctx, &e, position + at);
			snapshot_entry_done(&e);
		}
	}
	return r;
}
