/*
 * kubectl larder status - without the datasets it fails; of the rest it shows what the person may read.
 */
#include <errno.h>

#include "cli/kubectl/operation.h"
#include "cli/kubectl/plugin.h"
#include "cli/kubectl/report.h"
#include "cli/output/terminal.h"

static const struct part {
	const char *name, *resource; /* the first in the output */
	bool is_of_datasets;
} parts[] = {
	{"loads", "dataloads.larder.dev", true},
	{"evictions", "dataevicts.larder.dev", true},
	{"nodes", "cachenodes.larder.dev", false},
};

/* *@named becomes @w for the Dataset of a claim. */
static int get_datasets(const struct words *w, struct words *named, cJSON **ret, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *one = NULL;
	struct target t;

	if (!w->dataset[0])
		return plugin_list(w, "datasets.larder.dev", plugin_scope(w), NULL, NULL, ret, err);
	int r = plugin_dataset_or_claim(w, named, &t, &one, err);
	if (!r)
		*ret = json_make("[$j]", one);
	return r;
}

/* Selectable fields would do a part of it, but only from Kubernetes 1.31 on. */
static void keep_unfinished(const struct words *w, cJSON *operations)
{
	for (cJSON *one = operations->child, *next; one; one = next) {
		next = one->next;
		if (operation_outcome(one) == EXIT_GOOD ||
		    (w->dataset[0] && !json_is(one, "spec.dataset", w->dataset)))
			cJSON_Delete(cJSON_DetachItemViaPointer(operations, one));
	}
}

static int add_part(const struct words *w, const struct part *p, cJSON *all, struct err *err)
{
	cJSON *list = NULL;
	int r = plugin_list(w, p->resource, p->is_of_datasets ? plugin_scope(w) : NULL, NULL, NULL, &list,
			    err);

	if (r && r != -EACCES)
		return r;
	if (!r && p->is_of_datasets)
		keep_unfinished(w, list);
	bool is_put = r ? json_put(cJSON_GetObjectItemCaseSensitive(all, "notShown"), p->name,
				   json_make("$s", err->text))
			: json_put(all, p->name, list);
	return is_put ? 0 : err_set(err, -ENOMEM, "out of memory");
}

static void print_all(const struct words *w, const cJSON *all)
{
	json_for_each (dataset, json_at(all, "datasets"))
		report_dataset(stdout, dataset);
	if (!json_first(json_at(all, "datasets")))
		(void)puts(w->given[WORD_ALL_NAMESPACES]
				   ? "no datasets"
				   : "no datasets in this namespace; -A shows all namespaces");
	for (const struct part *p = parts; p < parts + LENGTH(parts); p++) {
		const cJSON *list = json_at(all, p->name),
			    *why = json_member(json_at(all, "notShown"), p->name);
		if (why)
			term_line(stdout, "%s are not shown: %s", p->name, json_string(why));
		else if (!p->is_of_datasets && !json_first(list))
			(void)puts("no cache nodes; run kubectl larder doctor");
		json_for_each (one, list)
			(p->is_of_datasets ? report_operation : report_node)(stdout, one);
	}
}

int plugin_status(const struct words *w)
{
	CLEANUP(cJSON_Delete)
	cJSON *all = json_make("{'notShown': {}, 'loads': [], 'evictions': [], 'nodes': []}");
	cJSON *datasets = NULL;
	struct err err = {0};
	struct words named = *w;
	int r = get_datasets(w, &named, &datasets, &err);

	if (!r && !json_put(all, "datasets", datasets))
		r = err_set(&err, -ENOMEM, "out of memory");
	for (size_t i = 0; !r && i < LENGTH(parts); i++)
		r = add_part(&named, &parts[i], all, &err);
	if (r)
		return plugin_fail(EXIT_FAILED, &err, r);
	if (w->json)
		return plugin_print_json(EXIT_GOOD, all);
	print_all(w, all);
	return EXIT_GOOD;
}
