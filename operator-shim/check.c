#include "operator-shim/check.h"

#include <fcntl.h>
#include <string.h>

#include "common/base/escape.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/dataset/dataset.h"
#include "common/dataset/writable.h"

static const char *label_of(const struct check_input *in, size_t i)
{
	return i < CHECK_LABELS_MAX && in->labels[i] ? in->labels[i] : in->paths[i];
}

struct dataset_file *check_read(const struct check_input *in, size_t i, FILE *errors)
{
	const char *path = label_of(in, i);
	struct err err = {0};
	struct dataset_file *f = NULL;
	char *text = NULL;
	size_t len = 0;
	int r = fd_read_file(AT_FDCWD, in->paths[i], DATASET_TEXT_MAX, &text, &len);

	if (r != 0)
		(void)fprintf(errors, "%s: cannot be read: %s\n", path, err_text(r));
	else if (dataset_file_parse(path, text, len, &f, &err) != 0)
		(void)fprintf(errors, "%s\n", escape_printable(err.text));
	if (text)
		explicit_bzero(text, len); /* it may hold secrets */
	(void)mem_free(text);
	return f;
}

static bool has_secret(struct dataset_file *const *files, size_t count, const char *namespace_,
		       const char *name)
{
	for (size_t i = 0; i < count; i++)
		for (size_t j = 0; files[i] && j < files[i]->secret_count; j++)
			if (strcmp(files[i]->secrets[j]->name, name) == 0 &&
			    strcmp(files[i]->secrets[j]->namespace_, namespace_) == 0)
				return true;
	return false;
}

static void write_dataset(const struct dataset *d, struct dataset_file *const *files, size_t count, FILE *out)
{
	(void)fprintf(out, "ok %s/%s\n", d->namespace_, d->name);
	for (size_t i = 0; i < d->unacted.count; i++)
		(void)fprintf(out, "note %s/%s: %s is not acted on yet\n", d->namespace_, d->name,
			      d->unacted.items[i]);
	const struct dataset_source *s;
	for (size_t i = 0; (s = dataset_store_at(d, i)); i++)
		if (dataset_account_of(s->secret))
			(void)fprintf(out, "note %s/%s: serviceAccountName needs Kubernetes\n", d->namespace_,
				      d->name);
		else if (s->secret && !has_secret(files, count, d->namespace_, s->secret))
			(void)fprintf(out, "note %s/%s: Secret %s/%s is in none of these files\n",
				      d->namespace_, d->name, d->namespace_, s->secret);
}

/* Whether the quotas of a file may stand beside those of the files before it. */
static bool quotas_fit(struct dataset_file *const *files, size_t at, const struct check_input *in,
		       FILE *errors)
{
	struct err err = {0};

	for (size_t i = 0; i < at; i++)
		for (size_t j = 0; files[at] && files[i] && j < files[i]->quota_count; j++)
			for (size_t k = 0; k < files[at]->quota_count; k++)
				if (quota_clash(files[at]->quotas[k], files[i]->quotas[j], &err) != 0) {
					(void)fprintf(errors, "%s, beside %s: %s\n", label_of(in, at),
						      label_of(in, i), err.text);
					return false;
				}
	return true;
}

/* Whether @d works without Kubernetes: every Secret that it names is in one of the files. */
static bool has_credentials(const struct dataset *d, const char *label, struct dataset_file *const *files,
			    size_t count, FILE *errors)
{
	for (size_t i = 0; i < d->source_count; i++)
		if (d->sources[i].kind == SOURCE_PVC) {
			(void)fprintf(errors, "%s: Dataset %s: a pvc source needs Kubernetes; use file\n",
				      label, d->name);
			return false;
		}
	const struct dataset_source *s;
	for (size_t i = 0; (s = dataset_store_at(d, i / 2)); i++) {
		const char *name = i % 2 ? s->s3.ca_secret : s->secret;
		if (!name || has_secret(files, count, d->namespace_, name))
			continue;
		if (dataset_account_of(name))
			(void)fprintf(errors,
				      "%s: Dataset %s: serviceAccountName needs Kubernetes; use secretRef\n",
				      label, d->name);
		else
			(void)fprintf(
				errors,
				"%s: Dataset %s needs Secret %s/%s; add it with -f, or with --secret %s/%s=FILE\n",
				label, d->name, d->namespace_, name, d->namespace_, name);
		return false;
	}
	return true;
}

static bool replicas_fit(struct dataset *d, uint64_t nodes, FILE *out, FILE *errors)
{
	dataset_fit_replicas(d, nodes);
	if (nodes && d->write.replicas > nodes) {
		(void)fprintf(
			errors,
			"Dataset %s: spec.write.replicas is %u, but the number of nodes is %llu; lower it\n",
			d->name, d->write.replicas, (unsigned long long)nodes);
		return false;
	}
	if (nodes && d->write.mode == WRITE_BACK && d->write.replicas == 1)
		(void)fprintf(
			out,
			"note %s/%s: WriteBack keeps one copy; if its disk fails, data that is not uploaded yet is lost\n",
			d->namespace_, d->name);
	return true;
}

int check_files(const struct check_input *in, FILE *out, FILE *errors)
{
	size_t count = in->count;
	struct dataset_file **files = mem_calloc(count, sizeof *files);
	bool failed = false;

	if (!files) {
		(void)fprintf(errors, "out of memory\n");
		return 1;
	}
	for (size_t i = 0; i < count; i++) {
		files[i] = check_read(in, i, errors);
		failed = !files[i] || !quotas_fit(files, i, in, errors) || failed;
	}
	for (size_t i = 0; i < count; i++) {
		for (size_t j = 0; files[i] && j < files[i]->ignored.count; j++)
			(void)fprintf(out, "note %s\n", files[i]->ignored.items[j]);
		for (size_t j = 0; files[i] && j < files[i]->dataset_count; j++) {
			const struct dataset *d = files[i]->datasets[j];
			write_dataset(d, files, count, out);
			failed = !replicas_fit(files[i]->datasets[j], in->nodes, out, errors) || failed;
			if (in->standalone && d->volume.pin)
				(void)fprintf(
					out,
					"note %s/%s: volume.pin applies to pods; use larder mount --pin\n",
					d->namespace_, d->name);
			if (in->standalone && !failed)
				failed = !has_credentials(d, label_of(in, i), files, count, errors);
		}
	}
	for (size_t i = 0; i < count; i++)
		(void)dataset_file_free(files[i]);
	(void)mem_free(files);
	return failed;
}
