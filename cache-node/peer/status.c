#include "cache-node/peer/status.h"

#include <semaphore.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/peer/internal.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

struct survey {
	struct loop_task task;
	struct peer_loop *loop;
	Larder__V1__NodeStatus *status;
	sem_t finished;
};

static void set_text(char **field, const char *text)
{
	char *copy = *text ? mem_strdup(text) : NULL;

	if (!copy)
		return;
	if (*field != protobuf_c_empty_string)
		(void)mem_free(*field);
	*field = copy;
}

/* NULL if memory is exhausted. */
static Larder__V1__PeerLink *link_to(Larder__V1__NodeStatus *n, const char *node)
{
	for (size_t i = 0; i < n->n_peer_links; i++)
		if (strcmp(n->peer_links[i]->node, node) == 0)
			return n->peer_links[i];
	void *links = mem_resize((void *)n->peer_links, n->n_peer_links + 1, sizeof(void *));
	if (!links)
		return NULL;
	n->peer_links = (Larder__V1__PeerLink **)links;
	Larder__V1__PeerLink *l = mem_alloc(sizeof *l);
	if (!l)
		return NULL;
	larder__v1__peer_link__init(l);
	set_text(&l->node, node);
	n->peer_links[n->n_peer_links++] = l;
	return l;
}

static void add_address(Larder__V1__PeerLink *l, const char *address)
{
	for (size_t i = 0; i < l->n_addresses; i++)
		if (strcmp(l->addresses[i], address) == 0)
			return;
	void *addresses = mem_resize((void *)l->addresses, l->n_addresses + 1, sizeof(char *));
	if (!addresses)
		return;
	l->addresses = (char **)addresses;
	l->addresses[l->n_addresses] = mem_strdup(address);
	l->n_addresses += l->addresses[l->n_addresses] != NULL;
}

static void add_connection(void *status, const struct peer_link_info *info)
{
	Larder__V1__PeerLink *l = link_to(status, info->node);

	if (!l)
		return;
	l->connections++;
	l->rdma_bytes += info->rdma_bytes;
	add_address(l, info->address);
	if (strcmp(l->transport, "rdma") != 0)
		set_text(&l->transport, info->transport);
	set_text(&l->fallback, info->fallback);
}

static void on_survey(struct loop_task *task)
{
	struct survey *s = CONTAINER_OF(task, struct survey, task);

	peer_tcp_client_visit(s->loop->network, add_connection, s->status);
	(void)sem_post(&s->finished);
}

static void survey_loop(struct peer_loop *l, Larder__V1__NodeStatus *n)
{
	struct survey s = {.loop = l, .status = n};

	(void)sem_init(&s.finished, 0, 0);
	loop_task_init(&s.task, on_survey);
	loop_post(l->loop, &s.task);
	while (sem_wait(&s.finished) != 0)
		; /* interrupted by a signal */
	(void)sem_destroy(&s.finished);
}

static int compare_links(const void *a, const void *b)
{
	return strcmp((*(Larder__V1__PeerLink *const *)a)->node, (*(Larder__V1__PeerLink *const *)b)->node);
}

void peers_describe(struct peers *p, bool with_links, Larder__V1__NodeStatus *n)
{
	if (!p)
		return;
	for (unsigned i = 0; with_links && i < p->loop_count; i++)
		survey_loop(&p->loops[i], n);
	if (n->n_peer_links)
		qsort((void *)n->peer_links, n->n_peer_links, sizeof(void *), compare_links);
	LOCK_GUARD(&p->lock);
	set_text(&n->rdma, p->devices.description);
	set_text(&n->rdma_error, p->rdma_error.text);
	for (size_t i = 0; i < p->listener_count; i++)
		set_text(&n->listen_error, p->listeners[i].error.text);
}
