/*
 * Ends the pin of a Job, which is an automatic tag, when the Job has finished or is deleted.
 *
 * The Jobs are listed after the tags were read, so a Job that the list lacks is gone and not new.
 */
#include <string.h>

#include "common/base/text.h"
#include "common/dataset/tag.h"
#include "operator-shim/cluster/internal.h"

#define PAUSE_NS (60 * NS_PER_S) /* between two lists of a namespace's Jobs for one dataset */

struct survey {
	const Larder__V1__KeptDataset *kept;
	bool is_active[TAGS_MAX];
};

/* The uid of the Job that @tag is the pin of, or NULL. */
static const char *job_of(const Larder__V1__Tag *tag)
{
	return tag->expires_ns ? text_after(tag->name, PIN_OF_JOB) : NULL;
}

static size_t tag_count(const Larder__V1__KeptDataset *kept)
{
	return MIN(kept->n_tags, (size_t)TAGS_MAX);
}

static int note_job(void *survey, cJSON *job)
{
	struct survey *s = survey;
	const cJSON *status = json_at(job, "status");

	if (condition_holds(status, "Complete") || condition_holds(status, "Failed"))
		return 0;
	for (size_t i = 0; i < tag_count(s->kept); i++) {
		const char *uid = job_of(s->kept->tags[i]);
		s->is_active[i] |= uid && json_is(job, "metadata.uid", uid);
	}
	return 0;
}

/* Whether there is a pin whose Job has not been found active. */
static bool has_ended_pin(const struct survey *s)
{
	for (size_t i = 0; i < tag_count(s->kept); i++)
		if (job_of(s->kept->tags[i]) && !s->is_active[i])
			return true;
	return false;
}

static int list_jobs(struct controller *c, const char *namespace_, struct survey *s)
{
	const struct key jobs = key_of(KIND_JOB, namespace_, "");
	char version[32];

	return reflector_list(c->kube, &jobs, false, note_job, s, version, NULL);
}

void pins_release(struct controller *c, struct work *w, const Larder__V1__KeptDataset *kept)
{
	struct survey s = {.kept = kept};

	if (!has_ended_pin(&s))
		return;
	work_again(w, PAUSE_NS);
	if (clock_mono_ns() < w->memo->pins_due_ns)
		return;
	w->memo->pins_due_ns = clock_mono_ns() + PAUSE_NS;
	/* Most Jobs are in the dataset's namespace. A pin that is left may be of any other. */
	if (list_jobs(c, w->key.namespace_, &s) != 0 || (has_ended_pin(&s) && list_jobs(c, "", &s) != 0))
		return;
	for (size_t i = 0; i < tag_count(kept); i++) {
		Larder__V1__DeleteTagRequest q = LARDER__V1__DELETE_TAG_REQUEST__INIT;

		q.dataset = w->dataset;
		q.name = kept->tags[i]->name;
		if (job_of(kept->tags[i]) && !s.is_active[i])
			(void)!ask_masters(c, "DeleteTag", &q.base, &larder__v1__empty__descriptor, NULL,
					   NULL);
	}
}
