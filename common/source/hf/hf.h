/*
 * hf - pins the reads of a Hugging Face source to the commit that was listed. @s must be of the kind SOURCE_HF.
 *
 * A source with SOURCE_PATTERNS reads the paths of hub_names.h. It has no listing of files. Instead, a listing whose prefix is a
 * path of the Hub's API, with its query, has one entry for each page of the response, and the page's text as its `target`.
 */
#ifndef COMMON_SOURCE_HF_HF_H
#define COMMON_SOURCE_HF_HF_H

#include "common/source/source.h"

#define HF_COMMIT_SIZE 65 /* hexadecimal digits and a NUL */

struct hf_commit {
	char id[HF_COMMIT_SIZE]; /* "": none */
};

/* Writes up to @max commits at which @key was listed with the validator @content, and returns their number. It is called on a
 * thread of the source, and must not wait for the network. */
typedef size_t hf_commit_finder(void *ctx, const char *key, const struct validator *content,
				struct hf_commit *ret, size_t max);

/* Call it before the first read. @ctx must outlive the source. Without a finder, reads begin at the branch. */
void hf_set_commit_finder(struct source *s, hf_commit_finder *find, void *ctx);

/* The commit of the latest listing or stat. Any thread. */
struct hf_commit hf_listed_commit(struct source *s);

/* When the rate limit of the API ends (CLOCK_MONOTONIC), as the Hub last announced it; 0 if it never did. Any thread. */
int64_t hf_api_limit_end_ns(struct source *s);

/* The validator of a file with that hash, or of a ref to that commit. */
struct validator hf_validator(const char *hash);

#endif
