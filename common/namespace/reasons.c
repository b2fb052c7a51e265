#include "common/namespace/reasons.h"

#include "common/namespace/paths.h"

struct wording {
	const char *text, *after_detail;
	int path_bytes; /* not 0: it begins with so much of the path */
};

/* Records of formats 2 and 3 have these. To reword one, add it to the next table. */
static const struct wording released[] = {
	[NS_REASON(FOREIGN_OBJECT)] = {.text = "someone else wrote this object in the store"},
	[NS_REASON(CHANGED_DURING_EDIT)] =
		{.text = "someone else changed the object during an edit; the copy has only the written ranges"},
	[NS_REASON(CHANGED_WHILE_AWAY)] =
		{.text = "the file changed while its writer's node was away; the copy has what that node wrote"},
	[NS_REASON(WRITE_FAILED)] = {.text = "it is incomplete because a write failed"},
	[NS_REASON(WRITER_KILLED)] = {.text = "its writer was killed before it had finished"},
	[NS_REASON(CONTENT_LOST)] =
		{.text = "its new content was lost with its nodes, so the path shows the stored version"},
	[NS_REASON(REFERS_TO_LOST)] = {.text = "it may refer to a file that was lost with its nodes"},
	[NS_REASON(RESTORED_COMMIT)] = {.text = "a commit file from a backup, some of whose files were lost"},
	[NS_REASON(RENAME_VANISHED)] =
		{.text = "this renamed file has lost its data, "
			 "because someone else changed the original before it was copied"},
	[NS_REASON(
		COPY_VANISHED)] = {.text = "this link or copy has lost its data, "
					   "because someone else changed the original before it was copied"},
	[NS_REASON(RENAME_TARGET_TAKEN)] = {"someone else wrote this object in the store", "", 255},
	[NS_REASON(RENAME_SOURCE_CHANGED)] = {"someone else changed the object that was to be renamed", "",
					      255},
	[NS_REASON(DATA_LOST)] = {"its data was lost with its nodes; delete or rewrite the file", "", 100},
	[NS_REASON(LOG_LOST)] =
		{"its newest files may be lost with their nodes; larder pending --discard accepts that", "",
		 100},
	[NS_REASON(LOG_AWAY)] = {"new files in this directory are only in the log of node ",
				 ", which is away", 0},
	[NS_REASON(FILE_LOG_LOST)] =
		{"the newest writes to this file may be lost with their nodes; larder pending --discard of FILE/. accepts that",
		 "", 100},
	[NS_REASON(FILE_LOG_AWAY)] = {"the newest writes to this file are only in the log of node ",
				      ", which is away", 0},
	[NS_REASON(TOO_MANY_HOLES)] =
		{"not uploaded, because it has ",
		 " GiB of holes; larder pending --retry or larder flush sends them as zeros", 100},
	[NS_REASON(STORE_REFUSES_ALL)] = {.text = "not tried, because the store refuses all writes"},
};

static const struct wording current[] = {
	[NS_REASON(PARTLY_LOST)] =
		{.text = "a part of its unsynced data was lost with a node; the copy has the rest"},
	[NS_REASON(STORE_FULL)] = {"",
				   "; deletions wait for this upload. To make room first, "
				   "run larder pending --retry --force on a deleted file or directory",
				   0},
	[NS_REASON(BLOCKED_BY_LOSS)] =
		{"blocked, because an earlier file was lost with its nodes; "
		 "if it does not depend on that file, run larder pending --retry on the directory of its job",
		 "", 100},
	[NS_REASON(DIRECTORY_MOVED)] =
		{"someone else has taken this directory or removed files of it during its upload; "
		 "another cluster moves them beside it, to ",
		 "", 0},
	[NS_REASON(REWRITE_UNDONE)] =
		{.text = "its writer was killed before it had closed the file, so what it wrote was undone"},
	[NS_REASON(REPLACED_BY_KILLED)] =
		{.text = "the last closed version, which the output of a killed writer has replaced"},
	[NS_REASON(WINNER_REPLACED)] =
		{.text = "someone else's object, which was replaced or deleted before anybody here had read it"},
	[NS_REASON(
		PARTIAL_EDIT)] = {.text = "someone else changed the object during an edit; the copy has only "
					  "what was written at the offset in its name"},
	[NS_REASON(METADATA_DROPPED)] =
		{.text = "the store has no room for its mode, owner or extended attributes, so only the masters "
			 "have them"},
	[NS_REASON(XATTRS_UNSTORED)] =
		{.text = "only the masters have its extended attributes, which exceed 1 KiB or were set before "
			 "format 6; other files of its directory may be affected too"},
};

static char *text_of(struct txn *t, struct wording w, const char *path, const char *detail)
{
	return txn_printf(t, "%.*s%s%s%s%s", w.path_bytes, text_shortened(t, path), w.path_bytes ? ": " : "",
			  w.text, detail, w.after_detail ? w.after_detail : "");
}

struct stored_reason reason_to_store(struct txn *t, NsReason reason, const char *path, char *detail)
{
	if (txn_has(t, NS_REASON_CODES))
		return (struct stored_reason){reason, detail};
	CHECK((size_t)reason < LENGTH(released) && released[reason].text);
	return (struct stored_reason){.message = text_of(t, released[reason], path, detail)};
}

static void explain(struct txn *t, NsReason reason, const char *path, char **message)
{
	if ((size_t)reason < LENGTH(current) && current[reason].text)
		*message = text_of(t, current[reason], path, *message);
	else if ((size_t)reason < LENGTH(released) && released[reason].text)
		*message = text_of(t, released[reason], path, *message);
}

void reasons_explain(struct txn *t)
{
	for (size_t i = 0; i < t->reply.n_changes; i++)
		explain(t, t->reply.changes[i]->reason, t->reply.changes[i]->path,
			&t->reply.changes[i]->message);
	for (size_t i = 0; i < t->reply.n_conflicts; i++)
		explain(t, t->reply.conflicts[i]->reason, "", &t->reply.conflicts[i]->message);
	if (t->totals->failing)
		explain(t, t->totals->last_reason, t->totals->last_error_path, &t->totals->last_error);
}
