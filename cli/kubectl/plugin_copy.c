/*
 * kubectl larder cp, undelete and snapshot run the larder command of the same name, with each Dataset's namespace written out.
 */
#include <errno.h>
#include <string.h>

#include "cli/kubectl/plugin.h"
#include "common/base/mem.h"

struct arguments {
	char *items[16]; /* owned; ended by NULL */
	size_t count;
	bool is_incomplete;
};

/* Takes @word. */
static void add(struct arguments *a, char *word)
{
	CHECK(a->count + 1 < LENGTH(a->items));
	a->is_incomplete |= !word;
	a->items[a->count++] = word;
}

/* A target without a namespace is in that of the source. */
static int add_target(struct arguments *a, const struct words *w, const struct target *source,
		      struct err *err)
{
	struct dataset_ref ref;
	struct target to;
	int r = dataset_ref_parse(w->target, &ref, err);
	bool has_namespace = w->target[strcspn(w->target, "/:")] == '/';

	if (r || (r = plugin_find_target(w, has_namespace ? ref.namespace_ : source->tenant, ref.name, &to,
					 err)) != 0)
		return r;
	CLEANUP(free_str) char *path = target_path(&to, ref.path);
	add(a, path ? mem_printf("%s%s", w->given[WORD_TO] ? "--to=" : "", path) : NULL);
	return 0;
}

static int add_all(struct arguments *a, const struct words *w, const struct target *t, struct err *err)
{
	add(a, mem_strdup(words_verb_name(w->verb)));
	if (w->action)
		add(a, mem_strdup(w->action));
	/* Only `create` takes a directory, such as that of a claim. */
	bool is_whole = w->action && !w->path_count && !*w->when &&
			(!t->directory[0] || strcmp(w->action, "create") != 0);
	add(a, is_whole ? mem_printf("%s/%s", t->namespace_, t->name)
			: target_path(t, w->path_count ? w->paths[0] : ""));
	if (w->snapshot)
		add(a, mem_strdup(w->snapshot));
	int r = w->target ? add_target(a, w, t, err) : 0;
	return r ? r : a->is_incomplete ? -ENOMEM : words_for_larder(w, a->items, &a->count);
}

int plugin_cp(const struct words *w)
{
	struct arguments a = {.count = 0};
	struct err err = {0};
	struct target t;
	int r = plugin_find_target(w, w->namespace_, w->dataset, &t, &err);

	t.when = w->when;
	if (w->action && *w->when) /* a path is then one in the snapshot */
		*t.directory = '\0';
	if (!r)
		r = add_all(&a, w, &t, &err);
	if (!r)
		r = plugin_run_on_node(w, &t, (const char *const *)a.items, &err);
	for (size_t i = 0; i < a.count; i++)
		(void)mem_free(a.items[i]);
	return r ? plugin_fail(EXIT_FAILED, &err, r) : EXIT_GOOD;
}

int plugin_undelete(const struct words *w)
{
	return plugin_cp(w);
}

int plugin_snapshot(const struct words *w)
{
	return plugin_cp(w);
}
