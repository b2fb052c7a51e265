/*
 * The references of an open_file.
 */
#include "cache-node/fuse/readonly/internal.h"
#include "common/base/mem.h"

void open_file_free(struct open_file *f)
{
	(void)cache_put(f->object);
	(void)mem_free(f->asked);
	(void)mem_free(f);
}

bool open_file_drop(struct session *s, struct open_file *f)
{
	if (--f->refs)
		return false;
	hash_table_remove(&s->opens.by_node, &f->by_node);
	hash_table_remove(&s->opens.by_object, &f->by_object);
	return true;
}

void open_file_put(struct session *s, struct open_file *f)
{
	(void)pthread_mutex_lock(&s->opens_lock);
	bool last = open_file_drop(s, f);
	(void)pthread_mutex_unlock(&s->opens_lock);
	if (last)
		open_file_free(f);
}
