#include "common/admit.h"

#include <unistd.h>

#include "common/base/clock.h"
#include "common/message.h"

int admit_call(struct rpc_client *node, const Larder__V1__AdmitRequest *q, int64_t timeout_ns,
	       ProtobufCMessage **ret, struct err *err)
{
	Larder__V1__AdmitRequest request = *q;

	for (const int64_t began_ns = clock_mono_ns();; request.waited_ns = clock_mono_ns() - began_ns) {
		int64_t asked_ns = clock_mono_ns();
		ProtobufCMessage *reply = NULL;
		int r = rpc_unary(node, "/larder.v1.Node/Admit", &request.base,
				  &larder__v1__admit_reply__descriptor, timeout_ns, true, &reply, err);
		if (r)
			return r;
		if (!((const Larder__V1__AdmitReply *)(const void *)reply)->is_waiting) {
			*ret = reply;
			return 0;
		}
		(void)message_free(reply);
		if (clock_mono_ns() - asked_ns < NS_PER_S) /* a busy node does not wait */
			(void)sleep(1);
	}
}
