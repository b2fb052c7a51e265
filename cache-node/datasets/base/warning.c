/*
 * Adds warnings to the status of a dataset.
 */
#include "cache-node/datasets/warning.h"
#include "common/base/escape.h"
#include "common/base/mem.h"

void dataset_status_warn(Larder__V1__DatasetStatus *s, char *text)
{
	char **more = text ? mem_resize(s->warnings, s->n_warnings + 1, sizeof *more) : NULL;

	if (more) {
		s->warnings = more;
		s->warnings[s->n_warnings++] = escape_printable(text);
	} else {
		(void)mem_free(text);
	}
}

/* Sets the warning's bit in *@marks. */
static void warn_and_mark(Larder__V1__DatasetStatus *s, char *text, uint64_t *marks)
{
	size_t at = s->n_warnings;

	dataset_status_warn(s, text);
	if (at < MIN(s->n_warnings, 64u))
		*marks |= UINT64_C(1) << at;
}

void dataset_status_recount(Larder__V1__DatasetStatus *s, char *text)
{
	warn_and_mark(s, text, &s->history_warnings);
}

void dataset_status_warn_of_outage(Larder__V1__DatasetStatus *s, char *text)
{
	warn_and_mark(s, text, &s->store_warnings);
}
