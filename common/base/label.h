/*
 * label - a node label written as "key=value", with the characters and lengths that Kubernetes allows.
 */
#ifndef COMMON_BASE_LABEL_H
#define COMMON_BASE_LABEL_H

#include <string.h>

#define LABELS_PER_NODE_MAX 32 /* on a command line or in a selector */
#define LABEL_CHARACTERS    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

static inline bool label_is_valid(const char *label)
{
	size_t key_len = strspn(label, LABEL_CHARACTERS "/");

	if (!key_len || key_len > 317 || label[key_len] != '=')
		return false;
	const char *value = label + key_len + 1;
	return strlen(value) <= 63 && !value[strspn(value, LABEL_CHARACTERS)];
}

#endif
