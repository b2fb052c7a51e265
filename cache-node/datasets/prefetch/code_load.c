/*
 * An interpreter opens hundreds of small modules one after another, in an order that nothing predicts. After a few cold ones, each
 * open therefore fetches the other modules of its directory, and in a Python package the names and modules of its subpackages too.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/cache/table/code_name.h"
#include "cache-node/cache/table/libraries.h"
#include "cache-node/datasets/prefetch/prefetch.h"
#include "cache-node/datasets/writable.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/task.h"
#include "common/base/text.h"

#define COLD_OPENS_MIN   4u
#define PAUSE_NS         (5 * NS_PER_S)
#define MODULE_BYTES_MAX (UINT64_C(1) << 20)
#define MODULES_MAX      512u  /* of one directory */
#define ENTRIES_MAX      2048u /* that are looked at */
#define SUBPACKAGES_MAX  96u
#define DEPTH_MAX        2u /* of subpackages. Of those at this depth, only the __init__ file is fetched */
#define TASKS_MAX        128u
#define FREE_OPENS       64u /* count as evidence, so that a program's first guesses need none */
#define LIBRARY_EVIDENCE (UINT64_C(32) << 20) /* likewise */
#define BYTECODE         "__pycache__/"
#define DIRECTORY_SLOTS  509u
#define SUFFIX_SLOTS     31u
#define RARE_SUFFIX      8u /* one that has less than this fraction of the opens */

/* Guarded by node_dataset.lock. */
struct code_loads {
	int64_t active_ns;   /* when a module was last cold, or fetched ahead */
	unsigned cold_opens; /* of modules, since a pause */
	unsigned running;    /* tasks */
	/* Of all modules since that pause, and by a hash of their suffix. */
	unsigned opens, suffix_opens[SUFFIX_SLOTS];
	/* Hashes of what was fetched since that pause. One may displace another. */
	uint32_t directories[DIRECTORY_SLOTS];
};

const struct dataset_part code_load_part = {.size = sizeof(struct code_loads)};

static struct code_loads *state_of(const struct node_dataset *d)
{
	return d->parts[PART_CODE_LOAD];
}

/* ---- single files ---- */

struct code_fetch {
	struct prefetcher prefetcher;
	struct cache_load load;
};

/* Whoever reads the file gets any error from its own fetch. */
static void on_loaded(struct cache_load *load, UNUSED int status, UNUSED const struct err *err)
{
	struct code_fetch *f = load->ctx;

	prefetcher_release(&f->prefetcher);
	(void)mem_free(f);
}

/* False if prefetchers of @kind have to hold back. */
static bool fetch(struct node_dataset *d, enum prefetch_kind kind, struct cache_object *o, uint64_t size,
		  uint64_t evidence)
{
	struct code_fetch *f = mem_alloc(sizeof *f);

	if (!f)
		return false;
	*f = (struct code_fetch){.prefetcher.kind = kind, .load = {.done = on_loaded, .ctx = f}};
	if (!prefetcher_is_trusted(&f->prefetcher, o, evidence) ||
	    !prefetcher_reserve(&f->prefetcher, d->all->config.cache, d->number, size,
				cache_object_room(o) / 4)) {
		(void)mem_free(f);
		return false;
	}
	prefetcher_load(&f->prefetcher, o, &f->load);
	return true;
}

static bool is_allowed(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return warming_is_allowed(d);
}

void code_load_library(struct node_dataset *d, struct cache_object *o)
{
	uint64_t size = prefetcher_size_of(o);

	if (is_allowed(d))
		(void)fetch(d, PREFETCH_LIBRARY, o, size,
			    MIN(LIBRARY_EVIDENCE, cache_object_room(o) / 256) + cache_object_cached_bytes(o));
}

/* ---- directories ---- */

/* The files with one suffix in one directory. */
struct modules {
	struct node_dataset *dataset; /* a reference */
	uint64_t config;
	unsigned depth;  /* below the package in which the program has opened a module */
	bool is_package; /* it has an __init__ file */
	unsigned entries, files;
	const char *suffix; /* in `directory` */
	char directory[];   /* with its slash, or "" */
};

static void start_directory(struct node_dataset *d, const char *directory, size_t len, const char *suffix,
			    unsigned depth);

static uint64_t evidence_of(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	state_of(d)->active_ns = clock_mono_ns();
	return (FREE_OPENS + state_of(d)->cold_opens) * PREFETCH_MODULE_COST;
}

static int fetch_module(void *modules, const struct manifest_found *f)
{
	struct modules *m = modules;
	struct node_dataset *d = m->dataset;
	CLEANUP(cache_put) struct cache_object *o = NULL;
	const char *suffix = f ? strrchr(f->e.path, '.') : NULL;

	if (++m->entries > ENTRIES_MAX || m->files == MODULES_MAX)
		return -E2BIG;
	if (!suffix || strcmp(suffix, m->suffix) != 0 || f->e.size > MODULE_BYTES_MAX)
		return 0;
	bool is_init = text_after(f->e.path + strlen(m->directory), "__init__.") != NULL;

	m->is_package |= is_init;
	if (m->depth == DEPTH_MAX && !is_init)
		return 0;
	int r = node_dataset_object(d, m->config, f, &o, NULL);
	if (r || cache_object_state(o) != CACHE_ABSENT || prefetcher_is_loading(o))
		return r;
	cache_use(o, d->number);
	if (f->e.size < CACHE_PASSTHROUGH_MIN)
		cache_share_files(o);
	/* The other modules of subpackages are the least likely to be opened, so they must not use up the budget. */
	m->files += fetch(d, PREFETCH_MODULES, o, f->e.size, evidence_of(d) * (is_init || !m->depth ? 2 : 1));
	return 0;
}

static bool is_bytecode(const struct modules *m)
{
	size_t len = strlen(m->directory);

	return len >= strlen(BYTECODE) && strcmp(m->directory + len - strlen(BYTECODE), BYTECODE) == 0;
}

static int start_subpackage(void *modules, const char *path)
{
	struct modules *m = modules;
	CLEANUP(free_str) char *directory = mem_printf("%s/%s", path, is_bytecode(m) ? BYTECODE : "");

	if (directory && !strstr(path, "__pycache__"))
		start_directory(m->dataset, directory, strlen(directory), m->suffix, m->depth + 1);
	return ++m->entries < SUBPACKAGES_MAX ? 0 : -E2BIG;
}

static void fetch_directory(struct modules *m)
{
	struct node_dataset *d = m->dataset;
	const struct dataset_walker *walker = warming_walker(d);
	CLEANUP(free_str)
	char *package =
		mem_strndup(m->directory, strlen(m->directory) - (is_bytecode(m) ? strlen(BYTECODE) : 0));

	if (!package)
		return;
	(void)node_dataset_current_spec(d, &m->config);
	if (m->depth)
		walker->prefetch_names(walker->ctx, d, package);
	if (walker->list(walker->ctx, d, m->directory, fetch_module, m) != 0 || m->depth == DEPTH_MAX ||
	    !m->is_package)
		return;
	m->entries = 0;
	(void)walker->list_directories(walker->ctx, d, package, start_subpackage, m);
}

static void run_directory(void *modules)
{
	struct modules *m = modules;
	struct node_dataset *d = m->dataset;

	fetch_directory(m);
	(void)pthread_mutex_lock(&d->lock);
	state_of(d)->running--;
	(void)pthread_mutex_unlock(&d->lock);
	(void)datasets_unref(d);
	(void)mem_free(m);
}

/* Whether that work is new, and there is room for it. It then counts as running. */
static bool claim(struct node_dataset *d, uint32_t hash)
{
	LOCK_GUARD(&d->lock);
	struct code_loads *c = state_of(d);

	if (c->directories[hash % DIRECTORY_SLOTS] == hash || c->running == TASKS_MAX ||
	    !warming_is_allowed(d))
		return false;
	c->directories[hash % DIRECTORY_SLOTS] = hash;
	c->running++;
	return true;
}

static void start_directory(struct node_dataset *d, const char *directory, size_t len, const char *suffix,
			    unsigned depth)
{
	if (!warming_walker(d)->list ||
	    !claim(d, crc32c(crc32c(depth, directory, len), suffix, strlen(suffix))))
		return;
	CLEANUP(datasets_unref) struct node_dataset *ref = datasets_find(d->all, d->name);
	struct modules *m = ref == d ? mem_calloc(1, sizeof *m + len + strlen(suffix) + 2) : NULL;

	if (m) {
		m->dataset = d;
		m->depth = depth;
		memcpy(m->directory, directory, len);
		m->suffix = memcpy(m->directory + len + 1, suffix, strlen(suffix) + 1);
	}
	if (m && task_spawn("code-load", d->name, run_directory, m) == 0) {
		(void)TAKE(ref);
		return;
	}
	(void)mem_free(m);
	LOCK_GUARD(&d->lock);
	state_of(d)->running--;
}

/* ---- opens ---- */

/* Whether a program is loading modules that are not cached. @suffix is that of a module, or NULL. A rare one does not count:
 * Python runs bytecode, and opens a source file only to quote from it. */
static bool note_open(struct node_dataset *d, const char *suffix, bool is_cold)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&d->lock);
	struct code_loads *c = state_of(d);

	if (c->cold_opens && now_ns - c->active_ns > PAUSE_NS)
		*c = (struct code_loads){.running = c->running};
	if (suffix && is_cold) {
		c->cold_opens++;
		c->active_ns = now_ns;
	}
	if (suffix && c->cold_opens) {
		unsigned *same = &c->suffix_opens[crc32c(0, suffix, strlen(suffix)) % SUFFIX_SLOTS];

		c->opens++;
		return ++*same >= MAX(c->opens / RARE_SUFFIX, COLD_OPENS_MIN) &&
		       c->cold_opens >= COLD_OPENS_MIN;
	}
	return c->cold_opens >= COLD_OPENS_MIN;
}

bool code_load_note_open(struct node_dataset *d, const char *path, struct cache_object *o, bool is_cold)
{
	enum code_kind kind = code_kind_of(path);
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	const char *suffix = kind == CODE_MODULE ? strrchr(name, '.') : NULL;
	bool is_loading = kind != CODE_NONE && note_open(d, suffix, is_cold);

	if (kind == CODE_LIBRARY && cache_object_state(o) != CACHE_COMPLETE) {
		libraries_watch(o);
		if (is_loading && !prefetcher_is_loading(o))
			code_load_library(d, o);
	}
	if (suffix && is_loading)
		start_directory(d, path, (size_t)(name - path), suffix, 0);
	return kind != CODE_NONE;
}
