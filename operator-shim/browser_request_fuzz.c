/*
 * Any bytes as a request to the browser, and as the TokenReview of one.
 *
 * Decoders: operator-shim/browser_request.c
 */
#include <string.h>

#include "common/base/text.h"
#include "common/kube/json.h"
#include "operator-shim/browser_request.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct browser_request q;

	if (browser_request_parse((const char *)data, size, &q, NULL) == 0) {
		const char *rest =
			text_after(q.argv[strcmp(q.argv[1], "snapshot") == 0 ? 3 : 2], q.namespace_);
		const char *shown =
			strcmp(q.argv[1], "top") == 0 ? text_after(q.argv[2], "--namespace=") : NULL;
		CHECK(shown ? strcmp(shown, q.namespace_) == 0 : rest && *rest == '/');
		CHECK(q.namespace_[0] && !q.argv[BROWSER_ARGS_MAX + 1]);
		CHECK(browser_check_guest(&q, q.json, NULL, q.json, NULL) != 0);
		(void)!browser_check_guest(&q, q.json, json_at(q.json, "grants"), q.json, NULL);
		for (size_t i = 3; q.argv[i]; i++)
			CHECK(text_after(q.argv[i], "--")
				      ? !text_after(q.argv[i], "--save") &&
						!text_after(q.argv[i], "--instance")
				      : q.argv[i][0] != '-' &&
						(!strpbrk(q.argv[i],
							  strcmp(q.argv[1], "diff") == 0 ? "/@" : "/:") ||
						 (q.is_copy && text_after(q.argv[i], q.namespace_))));
	}
	(void)!browser_check_review(q.json, "a", NULL);
	(void)kube_json_free(q.json);
	return 0;
}
