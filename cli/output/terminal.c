#include "cli/output/terminal.h"

#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include "common/base/escape.h"
#include "common/base/utf8.h"

struct progress_line progress_line_on(FILE *out)
{
	return (struct progress_line){
		.out = out, .terminal = isatty(fileno(out)) == 1, .told_ns = -TERMINAL_PLAIN_NS};
}

void progress_line_show(struct progress_line *p, const char *text, int64_t now_ns)
{
	if (p->terminal) {
		(void)fprintf(p->out, "\r%s\033[K", text);
		p->open = true;
	} else if (now_ns - p->told_ns >= TERMINAL_PLAIN_NS) {
		(void)fprintf(p->out, "%s\n", text);
		p->told_ns = now_ns;
	}
	(void)fflush(p->out);
}

void progress_line_clear(struct progress_line *p)
{
	if (p->open)
		(void)fputs("\r\033[K", p->out);
	p->open = false;
}

/* C0, DEL and C1 controls, the last in their two bytes. */
static bool is_control(const uint8_t *p)
{
	return p[0] < 0x20 || p[0] == 0x7f || (p[0] == 0xc2 && p[1] < 0xa0);
}

static void write_harmless(FILE *out, const uint8_t *p, size_t len, bool is_json)
{
	for (size_t i = 0; i < len;) {
		size_t n = utf8_length(p + i, len - i);
		if (escape_bidi_control(p + i, n))
			(void)fprintf(out, "\\u%04x", escape_bidi_control(p + i, n));
		else if (n && !is_control(p + i))
			(void)fwrite(p + i, 1, n, out);
		else if (n && is_json && p[i] >= 0x7f)
			(void)fprintf(out, "\\u%04x", (unsigned)p[i + n - 1]);
		else
			(void)fputc('?', out);
		i += n ? n : 1;
	}
}

void term_text(FILE *out, const void *text, size_t len)
{
	write_harmless(out, text, len, false);
}

void term_json(FILE *out, const void *text, size_t len)
{
	write_harmless(out, text, len, true);
}

void term_line(FILE *out, const char *fmt, ...)
{
	char line[TERMINAL_LINE_MAX];
	va_list args;

	va_start(args, fmt);
	int n = vsnprintf(line, sizeof line, fmt, args);
	va_end(args);
	term_text(out, line, n < 0 ? 0 : strlen(line));
	(void)fputc('\n', out);
}
