#include "common/doctor/print.h"

#include <inttypes.h>

#include "common/base/escape.h"

void doctor_print_report(const cJSON *report, FILE *out)
{
	char line[1024];

	(void)snprintf(line, sizeof line, "%s source %" PRIu64 " (%s)", json_text(report, "dataset"),
		       json_number(report, "source"), json_text(report, "url"));
	(void)fprintf(out, "%s\n", escape_printable(line));
	json_for_each (row, json_at(report, "steps")) {
		(void)snprintf(line, sizeof line, "%-8s %-12s %s", json_text(row, "finding"),
			       json_text(row, "step"), json_text(row, "detail"));
		(void)fprintf(out, "  %s\n", escape_printable(line));
		(void)snprintf(line, sizeof line, "%s", json_text(row, "remedy"));
		if (*line)
			(void)fprintf(out, "  %-21s -> %s\n", "", escape_printable(line));
	}
}

bool doctor_all_good(const cJSON *reports)
{
	json_for_each (report, reports)
		if (!cJSON_IsTrue(json_at(report, "good")))
			return false;
	return true;
}
