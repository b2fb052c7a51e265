/*
 * Each input is tried as a path, a repository's name, a list of patterns, a URL, a saved commit, and two lines with the Hub's
 * responses for a commit.
 *
 * Decoders: common/source/hf/hub_names.c common/source/hf/hub_url.c common/source/hf/hub_commit.c
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/hf/hub_commit.h"
#include "common/source/hf/hub_url.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What is listed can be found. */
static int check_entry(void *commit, const struct hub_file *f, size_t len)
{
	CLEANUP(free_str) char *path = mem_strndup(f->path, len);

	CHECK(path && hub_commit_find(commit, path));
	return 0;
}

static void check_commit(const struct hub_bytes *bytes)
{
	struct hub_commit commit;

	if (hub_commit_decode(bytes, &commit, NULL) == 0)
		for (int i = 0; i < 4; i++)
			(void)hub_commit_list(&commit, i / 2 ? "d" : "", i % 2, check_entry, &commit);
	(void)mem_free(commit.files);
}

/* A repository's directory names that repository and no other. */
static void check_repo(const char *text)
{
	struct hub_repo repo;
	struct hub_path path;
	const char *rest = hub_take_repo(text, &repo);

	if (!rest)
		return;
	CHECK(!*rest || rest[-1] == '/');
	CHECK(hub_path_parse(repo.directory, &path) && strcmp(path.repo.id, repo.id) == 0 &&
	      strcmp(path.repo.type, repo.type) == 0);
	if (strchr(repo.id, '/')) /* its owner is known */
		CHECK(hub_repo_matches(&repo, rest) == hub_repo_may_match(&repo, rest));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	HUB_BYTES_CLEANUP struct hub_bytes input = {0};
	HUB_BYTES_CLEANUP struct hub_bytes encoded = {0};
	struct hub_path path;
	struct hub_url url;

	CHECK(hub_bytes_add(&input, data, size, NULL) == 0);
	check_commit(&input);
	check_repo(input.data);
	size_t line = strcspn(input.data, "\n");
	if (hub_encode_info(&encoded, input.data, line, NULL) == 0 &&
	    hub_encode_tree(&encoded, input.data + line, size - line, NULL) == 0)
		check_commit(&encoded);
	if (hub_path_parse(input.data, &path))
		CHECK(text_after(input.data, path.repo.directory));
	for (const char *patterns = input.data; hub_next_named(&patterns, &path.repo);)
		CHECK(hub_repo_matches(&path.repo, input.data));
	if (hub_url_parse(input.data, &url))
		CHECK(hub_path_parse(url.repo.directory, &path) && strcmp(path.repo.id, url.repo.id) == 0);
	return 0;
}
