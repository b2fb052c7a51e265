/*
 * text_forms - what the text of a field may be. The parser looks by functions of its own (common/dataset/assign.c), the API
 * server by these patterns, which common/dataset/dataset_test.c holds against each other.
 *
 * X(name, characters, pattern, what is right)
 *
 * A pattern means the same to POSIX (extended), Go, Python and JavaScript: no \d, and in brackets no backslash but a doubled one.
 * Some say less than the parser: those of url, glob and time.
 */
#ifndef API_TEXT_FORMS_H
#define API_TEXT_FORMS_H

#define FORM_LABEL     "[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
#define FORM_NAME      "([^/.]|[.][^/.]|[.][.][^/])[^/]*" /* neither empty nor . nor .. */
#define FORM_COMPONENT "/" FORM_NAME

#define TEXT_FORMS(X)                                                                                         \
	X(label, 63, "^" FORM_LABEL "$", "a DNS label: 1 to 63 of a-z, 0-9 and '-'")                          \
	X(subdomain, 253, "^" FORM_LABEL "([.]" FORM_LABEL ")*$", "a name: a-z, 0-9, '-' and '.'")            \
	X(region, 63, "^[-_A-Za-z0-9]+$", "a region like eu-west-1")                                          \
	X(mount_path, 4096, "^(/|(" FORM_COMPONENT ")+)$", "an absolute path like / or /labels")              \
	X(bucket, 255, "^[-._:A-Za-z0-9]+$",                                                                  \
	  "the name of a bucket: letters, digits, '-', '.', '_' and ':', without s3:// or a path")            \
	X(prefix, 1024, "^", "a prefix of keys: at most 1024 bytes")                                          \
	X(endpoint, 300, "^https?://([-.:_A-Za-z0-9]|\\[|\\])+/*$",                                           \
	  "a URL like https://host:port, without a path")                                                     \
	X(base_url, 300, "^https?://([-.:_A-Za-z0-9]|\\[|\\])+(/[-._~%/A-Za-z0-9]*)?$",                       \
	  "a URL like https://host:port or https://host/path")                                                \
	X(profile, 128, "^[-_./@+=,: A-Za-z0-9]+$",                                                           \
	  "the name of a profile: letters, digits, spaces and -_./@+=,:")                                     \
	X(aws_name, 1224, "^[-_./@+=,:A-Za-z0-9]+$", "letters, digits and -_./@+=,:")                         \
	X(container, 63, "^[-$a-z0-9]+$", "the name of a container: a-z, 0-9 and '-'")                        \
	X(user, 255, "^[-_.@$A-Za-z0-9]+$", "a user name: letters, digits and -_.@$")                         \
	X(repo, 200, "^[_A-Za-z0-9][-_.A-Za-z0-9]*(/[_A-Za-z0-9][-_.A-Za-z0-9]*)?$",                          \
	  "a repository like openai-community/gpt2, without hf://; patterns go into repos")                   \
	X(repo_pattern, 200, "^((models|datasets|spaces)/)?[-_.*?A-Za-z0-9]+(/[-_.*?A-Za-z0-9]+)?$",          \
	  "a pattern like org/* or datasets/org/name-*, without hf://")                                       \
	X(reference, 700,                                                                                     \
	  "^([-.A-Za-z0-9]+|\\[[0-9a-fA-F:]+\\])(:[0-9]{1,5})?(/[a-z0-9][-_.a-z0-9]*)+"                       \
	  "(:[_A-Za-z0-9][-_.A-Za-z0-9]{0,127})?(@sha256:[0-9a-f]{64})?$",                                    \
	  "a reference like ghcr.io/org/model:v1, without oci://")                                            \
	X(identity, 200, "^[1-9][0-9]{0,9}:[1-9][0-9]{0,9}(,[1-9][0-9]{0,9}){0,15}$",                         \
	  "a user and up to 16 groups by number, none of them 0, like 1000:1000,2000")                        \
	X(revision, 255, "^[-_./+=@A-Za-z0-9]+$", "a branch, tag or commit")                                  \
	X(option, 1000, "^[-_./:A-Za-z0-9]+$", "a name of the store: letters, digits and -_./:")              \
	X(directory, 1024, "^/?(" FORM_NAME "/)*(" FORM_NAME ")?$",                                           \
	  "a path like data/train, without . or ..")                                                          \
	X(time, 40,                                                                                           \
	  "^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[-+][0-9]{2}:[0-9]{2})$", \
	  "a time like 2027-01-04T15:04:05Z")                                                                 \
	X(folder, 4095, "^/", "an absolute path")                                                             \
	X(url, 2048, "^[Hh][Tt][Tt][Pp][Ss]?://[^/?#@ ]+([/?][^# ]*)?$",                                      \
	  "a URL like https://host/directory/, without a user name or a fragment")                            \
	X(glob, 4095, "^(/|/?[^/]+(/[^/]+)*/?)$", "a pattern of paths like logs/*.txt or **/*.{jpg,png}")

#endif
