#!/bin/sh
# write-mutants.sh BUILD COMPILE LINK LIBS FUSE-WRAPS WRAPS FLEET-WRAPS - takes one safety rule at a time out of a copy of its
# source file, and expects the simulation of the write path to fail. ONLY=PREFIX chooses mutants by name.
set -eu
build=$1 compile=$2 link=$3 libs=$4 fuse_wraps=$5 wraps=$6 fleet_wraps=$7
simulation=$build/cache-node/write/simulation_test.o
dir=$build/write-mutants
passed=0 failed=0
mkdir -p "$dir"

mutant() { # NAME TEST FILE SED-SCRIPT
	case $1 in "${ONLY:-}"*) ;; *) return ;; esac
	sed "$4" "$3" >"$dir/$1.c"
	if cmp -s "$3" "$dir/$1.c"; then
		echo "$1: $3 no longer has the code that this script edits" >&2
		exit 1
	fi
	eval "$compile -c -o $dir/$1.o $dir/$1.c"
	eval "$link $wraps -o $dir/$1 $simulation $dir/$1.o $libs"
	LARDER_HISTORIES=3000 "$dir/$1" "$2" >"$dir/$1.log" 2>&1 || true
	violation=$(sed -n 's/; the store has:$//p' "$dir/$1.log")
	if [ -z "$violation" ]; then
		failed=$((failed + 1))
		echo "  MISSED  $1"
	else
		passed=$((passed + 1))
		echo "  found   $1: $violation"
	fi
}

mutant tags-survive-a-restore 'newer_objects*' cache-node/write/mirror/late_uploads.c 's/ ^ (uint64_t)restored_ns;/;/'
mutant no-order 'the_store_always*' \
	common/namespace/changes/order.c 's/if (c->forced || path_ends_with(c->path, "\/") ||/if (true ||/'
mutant delete-before-copy 'renames*' common/namespace/changes/plan.c 's/if (!d.on)$/if (!d.on || d.reason == NS_WAIT(FOR_READER))/; s/return unlinked ? plan/return unlinked \&\& false ? plan/'
mutant core-no-holds 'a_file*' common/namespace/records/holds.c 's/return reader && time_ns >= /return reader \&\& time_ns < /'
mutant core-no-survey 'a_file*' common/namespace/sharing/lease_end.c 's/n->unlinked_ns <= t->totals->surveyed_ns/true/'
mutant core-late-release 'a_file*' common/namespace/sharing/lease_end.c 's/ended->renewed_ns == /ended->renewed_ns <= /'
mutant core-dead-blobs-stay 'a_file*' common/namespace/records/blobs.c 's/t->garbage = garbage;//'
mutant core-undo-makes-a-new-inode 'a_refused*' common/namespace/undo/deletions.c 's/c->unlinked_ns == time_ns/c->unlinked_ns > time_ns/'
mutant core-no-compaction 'compaction*' cache-node/write/file/rewrite.c 's/compact(f, true);/compact(f, false);/'
mutant core-outage-gives-enospc 'back_pressure*' cache-node/write/staging/room.c 's/? OUTAGE_TIMEOUT_NS :/? NS_PER_S :/'

simulation=$build/cache-node/write/progress_test.o
mutant progress-no-cuts 'the_bucket*' common/namespace/changes/cuts.c 's/if (needs_cut && !s->seal_ns)/if (needs_cut \&\& false)/'
mutant progress-round-during-deletion 'replaced_dir*' common/namespace/changes/plan.c 's/marker_round_delay(t, c)) != 0/0) != 0/'
mutant progress-cut-during-deletion 'replaced_dir*' common/namespace/changes/cuts.c 's/return marker_round_delay(t, c) /return false /'
mutant progress-deletions-delay-for-ever 'deletions_delay*' common/namespace/changes/markers.c 's/m->first_deletion_ns + ROUND_DELAY_MAX_NS/INT64_MAX/'
mutant progress-temporary-files-delay 'temporary_files*' common/namespace/changes/markers.c 's/if (!c->object || !txn_has(t, NS_DELAYED/if (!txn_has(t, NS_DELAYED/'
mutant progress-deletion-costs-any-cut 'deleting_a*' common/namespace/changes/cuts.c 's/!scope_get(t, scope_path(c))->sealed_cost;/true;/'
mutant progress-late-upload-ends-round 'replaced_dir*' common/namespace/changes/marker_table.c 's/return c->stored_as_of_ns /return false /'
mutant progress-database-costs-the-cut 'a_database*' common/namespace/changes/cuts.c 's/is_unneeded |= how == MODIFY_CLOSE &&/& false \&\&/'
mutant progress-no-markers 'the_bucket*' common/namespace/changes/markers.c 's/if (strlen(path) <= t->q->path_max/if (false/'
mutant progress-no-rounds 'replaced*' common/namespace/changes/plan.c 's/marker_begin_round(t, c);//'
mutant progress-no-scopes 'a_stuck*' common/namespace/changes/scopes.c 's/if (policy_is_scope(/if (false \&\& policy_is_scope(/'
mutant progress-silence-rolls-back 'silence*' common/namespace/upload/finish.c 's/!txn_has(t, NS_ABSENT_NODES) && outcome/outcome/'
mutant progress-loss-blocks 'later_work*' common/namespace/changes/losses.c 's/c->lost = true;//'
mutant progress-loss-commits 'later_work*' common/namespace/changes/losses.c 's/s->n_losses = count - merged;//'
mutant progress-loss-ends-lease 'a_loss_fails*' common/namespace/undo/loss.c 's/!loss_awaits_writer(t, n)/true/'
mutant progress-dependent-ends-lease 'a_loss_fails*' common/namespace/undo/loss.c 's/if (loss_awaits_writer(t, n))/if (false)/'
mutant progress-rollback-ends-lease 'a_loss_fails*' common/namespace/upload/finish.c 's/loss_awaits_writer(t, target)/false/'
mutant progress-database-returns 'a_loss_never*' common/namespace/changes/databases.c 's/return exists || change_find(t, log);/return false;/'
mutant progress-database-loses-log 'a_loss_never*' common/namespace/changes/databases.c 's/c && c->lost/c \&\& false/'
mutant progress-database-returns-alone 'a_loss_never*' common/namespace/undo/loss.c 's/^\t\tcancel_deletions_of_logs(t, c);//'
mutant progress-no-fence 'a_fenced*' common/namespace/sharing/fence_check.c 's/!t->q->boot/t->q->boot/'

simulation=$build/cache-node/write/rollback_test.o
mutant links-split-stays-open 'names_that*' common/namespace/undo/rollback.c 's/ && rest->lease)/ \&\& !rest)/'
mutant links-stay-held 'an_open*' common/namespace/changes/store.c 's/n->links < 2/n->links < 9/'
mutant links-gap-is-copied 'a_link_that*' cache-node/write/upload/direct.c 's/lease->write_error)/lease->write_error < 0)/'
mutant links-never-return-together 'all_names*' common/namespace/undo/rollback.c 's/stay_linked = version != NO_VERSION/stay_linked = false/'

simulation=$build/cache-node/write/rewrites_test.o
rewrites=common/namespace/changes/rewrites.c
mutant base-not-saved 'a_lost_base_does_not_take*' $rewrites 's/^\tbase_create(t, name, name, since_ns);//'
mutant base-not-planned 'a_renamed*' $rewrites 's/return base && !change_is_unmodified(c, base) ? base : NULL/return base \&\& !c ? base : NULL/'

simulation=$build/cache-node/write/delegation_test.o
node=cache-node/write/delegation
mutant delegation-no-recall 'another_node*' common/namespace/records/delegations.c 's/= is_exempt ? NULL/= is_exempt || q ? NULL/'
mutant delegation-absent-names-stay 'another_node*' common/namespace/tree/delegations.c '/NS_ITEM(ABSENCES)/d'
mutant delegation-no-fence 'the_replica*' $node/recovery.c 's/return -ESTALE;/return 0;/'
mutant delegation-no-takeover 'the_replica*' $node/recovery.c 's/= send_from_log(/= d->role == ROLE_REPLICA ? 0 : send_from_log(/'
mutant delegation-no-order 'commit_files*' common/namespace/changes/placeholders.c '/c->closed_ns = c->first_closed_ns/d'
mutant delegation-late-closes 'commit_files*' common/namespace/changes/order.c 's/t->delegation->granted_ns/t->now/'
mutant delegation-blobs-collected 'the_replica*' common/namespace/records/delegations.c 's/lease & NS_DELEGATION_BITS/lease/'
mutant delegation-deleted-names 'the_masters_create*' common/namespace/tree/delegations.c 's/dir)) && t->q->path_max/& == 1/'
mutant delegation-late-own-directory 'a_late*' common/namespace/tree/delegations.c 's/if (!ns_takes_prefix(t->format, d))/if (!d->adoptions)/'
mutant delegation-late-after-reboot 'a_late*' $node/recovery.c 's/.follows_reboot = follows_reboot/.follows_reboot = false/'
mutant delegation-late-rename 'a_late*' common/namespace/delegated_tree.c 's/q->expected_source = named;/q->expected_source = NULL;/'
mutant delegation-late-chmod 'the_chmod*' common/namespace/tree/names.c 's/ || !seen)/ || seen || !seen)/'
mutant delegation-late-holder 'a_damaged_last*' $node/recovery.c 's/d->take_over_ns = clock_mono_ns();/d->take_over_ns = d->return_ns;/'
mutant delegation-late-replica 'a_damaged_last*' $node/recovery.c 's/clock_mono_ns() < d->return_ns/false/'
mutant delegation-exclusive-stays-here 'an_exclusive*' $node/holder.c 's/&& q->exclusive ?/\&\& false ?/'
mutant delegation-no-flush 'closed_files*' cache-node/write/staging/log.c 's/fdatasync(l->fd)/fsync(l->fd)/'
mutant delegation-no-checkpoint 'closed_files*' cache-node/write/staging/log.c 's/syncfs(fd)/fsync(fd)/'

simulation=$build/cache-node/write/adoption_test.o
mutant adoption-old-content 'a_lock*' common/namespace/sharing/commit.c '/delegation_check_content/d'
mutant adoption-old-listing 'every_node*' common/namespace/tree/lookup.c '/delegation_recall_listed/d'
mutant adoption-stale-lease 'appends*' common/namespace/sharing/leases.c 's/t->q->expected->version == n->version/n->version/'
mutant adoption-commit-overtakes 'commit_files*' common/namespace/changes/order.c 's/if (c->commit)$/if (false)/'
mutant adoption-lost-lock 'a_lost_lock*' cache-node/write/file/locks.c 's/bool is_new = /bool is_new = false \&\& /'
mutant adoption-late-lock 'a_lock_is*' common/namespace/sharing/locks.c '/delegation_check_content/d'
mutant adoption-late-commit 'a_discarded*' common/namespace/tree/delegations.c 's/return d->state == NS_DELEGATION(ACTIVE) && /return /'
mutant adoption-late-gap 'a_discarded*' common/namespace/tree/delegations.c 's/q->op == NS_OP(COMMIT) || q->op == NS_OP(RELEASE), /q->op == NS_OP(RELEASE), /'
mutant adoption-late-close 'a_discarded*' common/namespace/tree/delegations.c '/q->closed = false;/d'
mutant adoption-late-blobs 'the_data*' cache-node/write/staging/collect.c 's/v->hooks->has_late_log(v)/false/'
mutant adoption-late-last-record 'the_data*' $node/recovery.c 's/= known->state == NS_DELEGATION(ABANDONED) ||/=/; s/ !known->n_logs ||/ (follows_reboot \&\& !known->n_logs) ||/'
mutant adoption-late-rewrite 'a_file_can*' common/namespace/undo/loss.c 's/!loss_awaits_writer(t, n)/true/'
mutant adoption-late-reader 'a_reader*' common/namespace/sharing/leases.c 's/lease->boot != t->q->boot)/false)/'
mutant adoption-late-sync 'appends*' common/namespace/changes/store.c 's/^\t\tc->urgent_ns = 0;/\t\t(void)c;/'
mutant adoption-no-pause 'a_recalled_file*' $node/grant.c 's/>= PAUSE_NS << demand->misses/>= 0/'

simulation=$build/cache-node/write/removals_test.o
mutant removal-old-names 'all_nodes*' common/namespace/tree/delegations.c 's/n->name, true);/n->name, false);/'
mutant removal-backdated 'a_logged_deletion*' common/namespace/changes/order.c 's/^\tc->closed_ns = /&t->delegation ? t->delegation->granted_ns : /'
mutant removal-dated-late 'a_late_deletion*' common/namespace/changes/order.c 's/? shown_time(t) : 0/? t->now : 0/'
mutant removal-after-discard 'stored_files*' common/namespace/tree/delegations.c 's/if (!ns_takes_prefix(t->format, d))/if (d)/'
mutant removal-late-rmdir 'a_late_rmdir*' common/namespace/tree/names.c 's/p.found->listed_ns != LISTING_STALE/true/'
mutant removal-holes 'a_late_log*' common/namespace/tree/delegations.c 's/(ACTIVE) && !d->has_refusal;/(ACTIVE);/'
mutant removal-late-loss-ends 'a_refused*' common/namespace/changes/placeholders.c 's/ && !stays_lost)/ \&\& (stays_lost || !stays_lost))/'
mutant removal-late-lost-refusal 'a_refused*' common/namespace/tree/delegations.c 's/&& d->has_refusal && b/\&\& false \&\& b/'
mutant removal-late-last-record 'a_refused*' $node/recovery.c 's/ || !known->n_logs//'
mutant removal-loses-mode 'a_late_deletion*' common/namespace/undo/loss.c 's/ || txn_has(t, NS_ADOPTIONS)//'
mutant removal-unlinked-chmod 'the_holder*' common/namespace/delegated_tree.c 's/return is_kept(n);/return true;/'
mutant removal-late-overwrite 'a_commit*' common/namespace/changes/placeholders.c 's/if (awaited.delegation)/if (false)/'
mutant removal-opens-early 'a_wider*' common/namespace/changes/plan.c 's/(d && d->adoptions)/(d \&\& false)/'
mutant removal-swept 'granted*' common/namespace/sweep.c 's/inode_get(t, n->parent)))$/NULL))/'
mutant removal-no-survey 'an_open*' common/namespace/delegated_tree.c 's/add_openers(tree, grant->openers)/add_openers(tree, \&(NsOpeners){0})/'

simulation=$build/cache-node/write/databases_test.o
joint=common/namespace/changes/joint_claims.c
mutant database-sent-alone 'a_flush*' common/namespace/upload/claim.c 's/ || joint_claim(t, c, prepare))/)/'
mutant database-keeps-its-age 'a_later*' $joint 's/share_age(c, since_ns);//'
mutant database-sent-late 'a_claim*' common/namespace/sharing/commit.c 's/joint_is_needed(t, own, n)/false/'
mutant database-journal-only-logged 'a_journal*' $joint 's/return d && !delegation_is_overdue/return !d \&\& d \&\& !delegation_is_overdue/'
mutant database-waits-in-a-cycle 'the_order*' $joint 's/takes_part(partner) && !plan_leads_to(t, partner, c)/takes_part(partner)/'
mutant database-sealed-in-a-transaction 'a_flush*' common/namespace/changes/cuts.c 's/!joint_prevents_seal(t, c, n, how)/true/'
mutant database-names-nothing 'a_flush*' $joint 's/if (!is_earlier)/if (!is_earlier \&\& false)/'
mutant database-names-its-own-moment 'a_flush*' $joint 's/if (!is_earlier)/if (!is_earlier || true)/'
mutant database-log-emptied-first 'a_flush*' $joint 's/n && n->size ? 0/n ? 0/'
mutant database-changes-unchecked 'a_flush*' cache-node/write/mirror/databases.c 's/r = check_log_of(v, n, \*suffix);/r = check_log_of(v, n, *suffix) * 0;/'

simulation=$build/cache-node/write/kills_test.o
mutant kept-failed-check-forgets-repeats 'a_late*' cache-node/write/upload/upload.c 's/r = find_repeats(u, &stored);/(void)!find_repeats(u, \&stored);/'
mutant kept-sync-counts-as-close 'a_fragment*' common/namespace/sharing/commit.c 's/ && (t->q->error || t->q->closed))/)/'
mutant kept-fragment-is-renamed-over 'a_fragment*' common/namespace/tree/rename.c 's/if (kept_file_outranks(/if (false \&\& kept_file_outranks(/'
mutant kept-without-a-name 'a_fragment*' common/namespace/undo/rollback.c 's/ && !kept_file_name(t, c->path))/ \&\& false)/'
mutant kept-answered-request-is-late 'a_late*' common/namespace/records/unanswered.c 's/upload_ns - 1, upload_ns + 1, began_ns/upload_ns, upload_ns + 1, began_ns/'

simulation="$build/cache-node/fuse/writable/requests_test.o $fuse_wraps"
fuse=cache-node/fuse/writable
mutant fuse-no-o-sync 'only_its*' $fuse/files.c 's/!(in->flags & O_DSYNC)/in->size/'
mutant fuse-child-publishes 'only_its*' $fuse/handles.c 's/== O_WRONLY)$/== O_ACCMODE)/'
mutant fuse-killed-writer-publishes 'only_its*' $fuse/files.c 's/-EOWNERDEAD/0/'
mutant fuse-writers-forgotten 'only_its*' $fuse/handles.c 's/x->unique != h->unique/true/'
mutant fuse-stale-pages 'only_its*' $fuse/pages.c 's/if (outdate_pages(r))/if (outdate_pages(r) \&\& false)/'
mutant fuse-torn-appends 'appends*' $fuse/handles.c 's/== O_WRONLY)$/== O_WRONLY \&\& !n->cached_opens)/'
mutant fuse-no-spool 'waiting*' $fuse/dispatch.c 's/>= d->buffers_max - readers_max(d))/> d->buffers_max)/'
mutant fuse-file-won-twice 'races*' $fuse/node_ids.c 's/+= NEXT_FILE_ID/+= 0/'
mutant fuse-directory-won-twice 'races*' $fuse/node_ids.c 's/== held_id ||/== held_id + 1 ||/'

disk_wraps=$(sed -n 's/^WRAP_DISK(\(.*\));$/-Xlinker --wrap=\1/p' cache-node/write/test_disk.h cache-node/write/disk_faults_test.c | tr '\n' ' ')
simulation="$build/cache-node/write/disk_faults_test.o $disk_wraps"
staging=cache-node/write/staging
export LARDER_STRIDE=1
mutant disk-refused-blob-is-forgotten 'late_records*' $node/sender.c 's/^\treturn r ? volume_fail(v, "cannot set the data/\treturn r \&\& false ? volume_fail(v, "cannot set the data/'
mutant disk-refusal-is-reported-once 'late_records*' $node/recovery.c 's/known->has_refusal ? d->applied : known->sequence/known->sequence/'
mutant disk-unreadable-log-is-lost 'the_log_is_sent*' $staging/log.c 's/return r && r != -ENOENT ? fail_to_read/return r \&\& r != -EIO ? fail_to_read/'
mutant disk-unread-log-is-salvaged 'discarding*' $staging/log.c 's/return r ? r : visit_segment/return r ? 0 : visit_segment/'
mutant disk-listing-ends-at-an-error 'the_log_is_sent*' $staging/blobs.c 's/r = !e ? -errno :/r = !e ? 0 :/'
mutant disk-forgotten-log-goes 'forgotten*' $node/recovery.c 's/else if (!r && !known)/else if (!r \&\& false)/'
mutant disk-restore-sorted-early 'restore_leaves_orphans_of*' $staging/collect.c 's/r = !sees_all ? -EAGAIN/r = !sees_all \&\& false ? -EAGAIN/'
mutant disk-gate-ignores-restores 'restore_leaves*' $staging/delete.c 's/if (!p->restored_ns || restore_is_sorted/if (p->dataset || restore_is_sorted/'
mutant disk-gate-takes-failed-checkpoint 'the_gate*' $staging/delete.c 's/!written && !synced ?/!written || !synced ?/'
mutant disk-gate-takes-failed-link 'the_gate*' $staging/delete.c 's/!= 0 && errno != EEXIST)$/!= 0 \&\& errno == EXDEV)/'
mutant disk-gate-takes-unsynced-orphan 'the_gate*' $staging/delete.c 's/blob < 0 || fdatasync(blob) != 0/blob < 0/'
mutant disk-gate-takes-a-fragment 'a_fragment*' $staging/delete.c 's/own.st_ino == orphan.st_ino ||/own.st_ino ||/'
mutant disk-gate-prunes-logs 'pruning*' $staging/delete.c 's/return is_segment(name) ? -EPERM : is_blob/return is_blob/'

simulation=$build/cache-node/write/fleet_test.o wraps=$fleet_wraps
mutant fleet-full-peer-blocks 'a_checkpoint*' cache-node/write/file/placement.c 's/(r != -ENOSPC || can_wait_for_upload(v))/r != -ENOSPC/'
mutant fleet-upload-stays 'a_sick*' cache-node/write/upload/failover.c 's/asked < ASKED_MAX/false/'
mutant fleet-copy-waits 'a_sick*' cache-node/write/staging/replicas.c 's/return s->skips_slow ? copy_if/return false ? copy_if/'
mutant fleet-read-error-is-absence 'a_read_error*' $staging/replicas.c 's/PEER_FAILED : PEER_UNREADABLE;/PEER_FAILED : PEER_MISS;/'
mutant fleet-unopened-disk-is-empty 'a_read_error*' $staging/replicas.c 's/r || v->staging->blobs.has_unopened_place/r/'
mutant fleet-version-dropped 'a_full*' $rewrites 's/^\tbase_create(t, name, name, since_ns);//'

simulation=$build/cache-node/write/scale_test.o
wraps="$fleet_wraps -Xlinker --wrap=kv_get -Xlinker --wrap=kv_next_within -Xlinker --wrap=blob_is_present"
mutant scale-readers-do-not-wait 'no_node*' common/namespace/sessions.c 's/if (i->item.changed)$/if (false)/'
mutant scale-early-notices-do-not-count 'no_node*' common/namespace/sessions.c 's/widen(o, &d->sharing->early, /widen(o, \&o->wait->depends, /'
mutant scale-same-node-is-named 'work_finds*' common/namespace/wakeups.c 's/ + w->round//'
mutant scale-survey-misses-checks 'no_open*' common/namespace/openers.c 's/t->q->op == NS_OP(CONTENT)/false/'
mutant scale-survey-misses-leases 'no_open*' common/namespace/sessions.c 's/n->node ? find_leased_file/false ? find_leased_file/'
mutant scale-survey-misses-revoked 'no_open*' common/namespace/sessions.c 's/openers_note_file(openers, n->node, notice->item.id)/(void)0/'
mutant scale-survey-misses-resets 'no_open*' common/namespace/sessions.c 's/openers_note_any_file(openers, n->node)/(void)0/'
mutant scale-report-overtakes-notices 'a_report*' common/namespace/sessions.c 's/o->own && may_begin_report/false \&\& may_begin_report/'
mutant scale-survey-ends-early 'no_open*' common/namespace/records/holds.c 's/, reader->wanted_ns))/, 0))/'

echo "write-mutants: $passed passed, $failed failed, 0 skipped"
[ "$failed" -eq 0 ]
