/*
 * POST /_events/DATASET: the change events of MinIO and Ceph. Neither can sign a request, so it carries an access key as it is.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/events.h"
#include "cache-node/gateway/internal.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/source/events/notification.h"

bool webhook_is_wanted(const struct request *r)
{
	return !r->virtual_host && strcmp(r->bucket, "_events") == 0 && strcmp(r->method, "POST") == 0;
}

enum MHD_Result webhook_start(struct exchange *x)
{
	const char *length = request_header(&x->request, "content-length");
	uint64_t bytes = 0;

	enum s3_code code = identity_authenticate_plain(x);
	if (!code)
		code = bucket_open(x, x->request.key, "", &x->bucket);
	if (!code && length && number_parse(length, NOTIFICATION_BYTES_MAX, &bytes) != 0)
		code = S3_FAIL(&x->err, S3_EntityTooLarge, "An event message may have at most 1 MiB.");
	if (code)
		return respond_error(x, code);
	x->is_webhook = true;
	return x->begun ? respond_empty(x, 200)
			: MHD_YES; /* without a body, the sender only tests the address */
}

/* A shared bucket name stands for all its Datasets that the key may read. */
static int notify(struct exchange *x)
{
	struct routes routes = {0};
	int result = -EOPNOTSUPP;

	if (!x->bucket.is_shared)
		return node_dataset_notify(x->bucket.dataset, x->event, x->received_bytes);
	if (bucket_routes(x, x->request.key, &routes))
		result = -ENOMEM;
	for (size_t i = 0; result != -ENOMEM && i < routes.count; i++) {
		CLEANUP(datasets_unref)
		struct node_dataset *d = datasets_find(x->gateway->config.datasets, routes.items[i].dataset);
		int r = d ? node_dataset_notify(d, x->event, x->received_bytes) : -EOPNOTSUPP;
		result = r == -EOPNOTSUPP ? result : r;
	}
	routes_done(&routes);
	return result;
}

/* A sender repeats what is refused and holds back all later events meanwhile, so a message that can never count is accepted.
 * Status shows those. */
enum MHD_Result webhook_continue(struct exchange *x, const char *body, size_t len)
{
	if (len) {
		char *more = len > NOTIFICATION_BYTES_MAX - x->received_bytes
				     ? NULL
				     : mem_resize(x->event, x->received_bytes + len, 1);
		if (!more)
			return MHD_NO;
		memcpy(more + x->received_bytes, body, len);
		x->event = more;
		x->received_bytes += len;
		return MHD_YES;
	}
	int r = notify(x);
	if (r == -EOPNOTSUPP)
		return respond_error(
			x,
			S3_FAIL(&x->err, S3_InvalidRequest,
				"The Dataset takes no events; set spec.sync.events.webhook in a listed Dataset."));
	return r == -ENOMEM ? respond_error(x, exchange_error(x, r)) : respond_empty(x, r ? 202 : 200);
}
