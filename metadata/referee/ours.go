package main

/*
#include "metadata/raft/raft.h"

// Go cannot reach into a union.
static int step_number(struct raft *r, int kind, int64_t now_ns, uint64_t n, struct raft_ready *ret)
{
	return raft_step(r, &(struct raft_event){.kind = kind, .now_ns = now_ns, .index = n}, ret);
}

static int step_message(struct raft *r, int64_t now_ns, const struct raft_message *m, struct raft_ready *ret)
{
	return raft_step(r, &(struct raft_event){.kind = RAFT_MESSAGE, .now_ns = now_ns, .message = m}, ret);
}

static int step_persisted(struct raft *r, int64_t now_ns, struct raft_batch b, struct raft_ready *ret)
{
	return raft_step(r, &(struct raft_event){.kind = RAFT_PERSISTED, .now_ns = now_ns, .batch = b}, ret);
}

static int step_propose(struct raft *r, int64_t now_ns, const struct raft_entry *e, struct raft_ready *ret)
{
	return raft_step(r, &(struct raft_event){.kind = RAFT_PROPOSE, .now_ns = now_ns, .propose = {e, 1}}, ret);
}

static int step_change(struct raft *r, int64_t now_ns, struct raft_change c, struct raft_ready *ret)
{
	return raft_step(r, &(struct raft_event){.kind = RAFT_CHANGE, .now_ns = now_ns, .change = c}, ret);
}

static int step_sent(struct raft *r, int64_t now_ns, uint64_t peer, bool failed, struct raft_ready *ret)
{
	return raft_step(r, &(struct raft_event){.kind = RAFT_SNAPSHOT_SENT, .now_ns = now_ns, .sent = {peer, failed}}, ret);
}
*/
import "C"

import (
	"runtime"
	"slices"
	"syscall"
	"unsafe"

	pb "go.etcd.io/raft/v3/raftpb"
)

// What a ready of our core wants written.
type write struct {
	batch   C.struct_raft_batch
	hard    C.struct_raft_hard
	first   uint64 // the log is cut before it
	entries []*pb.Entry
	restore *pb.Snapshot
}

// A member that is our core, driven as docs/design/raft.md says: it sends at once, and several writes may be under way.
type ourMember struct {
	w  *world
	id uint64

	// The disk.
	hard     C.struct_raft_hard
	snapshot *pb.Snapshot
	entries  []*pb.Entry // behind the snapshot

	core    *C.struct_raft
	clock   C.int64_t // ns
	ready   C.struct_raft_ready
	writes  []write
	applied state
	newest  *pb.Snapshot // that the core knows, on the disk or not
	handed  *pb.Snapshot // with the message that is being stepped
}

// newOurs makes one of a new group, or with no founders one that waits to be told.
func newOurs(w *world, id uint64, founders []uint64) member {
	m := &ourMember{w: w, id: id}
	if founders != nil {
		m.snapshot, m.hard = birth(founders), C.struct_raft_hard{term: 1, commit: 1}
	}
	m.restart()
	return m
}

func (m *ourMember) kind() kind   { return ours }
func (m *ourMember) state() state { return m.applied }
func (m *ourMember) close()       { m.core = C.raft_free(m.core) }

func (m *ourMember) group() *pb.ConfState {
	var members C.struct_raft_members
	C.raft_members(m.core, &members)
	return membersOut(&members)
}

func (m *ourMember) restart() {
	var pins runtime.Pinner
	var core *C.struct_raft
	defer pins.Unpin()
	config := C.struct_raft_config{
		id: C.uint64_t(m.id), seed: C.uint64_t(m.w.rng.Uint64()),
		election_ns: electionTicks * tickNs, heartbeat_ns: tickNs,
		log_entries_max: 4096, entry_bytes_max: 1024, log_bytes_max: 1 << 20, uncommitted_bytes_max: 1 << 19,
		message_bytes_max: messageBytes, inflight_max: inflightMax, inflight_bytes_max: 1 << 20,
	}
	start := C.struct_raft_start{hard: m.hard, snapshot: snapshotIn(m.snapshot)}
	m.close()
	m.expect("a start", C.raft_new(&config, &start, m.clock, &core))
	m.core, m.writes, m.newest, m.applied = core, nil, m.snapshot, stateOf(m.snapshot)
	for _, e := range m.entries {
		entry := entryIn(e, &pins)
		m.expect("an entry of its disk", C.raft_load(m.core, &entry))
	}
}

// expect fails unless the core answered 0, or one of these.
func (m *ourMember) expect(what string, status C.int, fine ...syscall.Errno) {
	if status != 0 && !slices.Contains(fine, syscall.Errno(-status)) {
		fail("larder member %d refuses %s: %v", m.id, what, syscall.Errno(-status))
	}
}

// stepped carries out the ready of a step.
func (m *ourMember) stepped(what string, status C.int, fine ...syscall.Errno) {
	m.expect(what, status, fine...)
	C.raft_check(m.core)
	ready := m.ready
	m.ready = C.struct_raft_ready{}
	if ready.restore != nil {
		m.newest, m.applied = m.handed, stateOf(m.handed)
		m.w.restored(m.id, m.applied, m.group())
	}
	if ready.batch.number != 0 {
		m.beginWrite(&ready)
	}
	for _, msg := range unsafe.Slice(ready.messages, ready.message_count) {
		m.w.send(messageOut(&msg, m.newest))
	}
	for i := ready.apply_first; i <= ready.apply_last; i++ {
		m.applied = m.w.applies(m.id, m.applied, entryOut(C.raft_entry(m.core, i)), m.groupAt(i))
	}
	for _, read := range unsafe.Slice(ready.reads, ready.read_count) {
		if read.status == 0 {
			m.w.answered(m.id, uint64(read.read), uint64(read.index))
		}
	}
	m.takeSnapshot()
}

func (m *ourMember) stepNumber(what string, event C.int, n uint64, fine ...syscall.Errno) {
	m.stepped(what, C.step_number(m.core, event, m.clock, C.uint64_t(n), &m.ready), fine...)
}

func (m *ourMember) groupAt(index C.uint64_t) *pb.ConfState {
	var members C.struct_raft_members
	m.expect("to say who its members were", C.raft_members_at(m.core, index, &members))
	return membersOut(&members)
}

func (m *ourMember) beginWrite(ready *C.struct_raft_ready) {
	w := write{batch: ready.batch, hard: ready.hard, first: uint64(ready.first)}
	if ready.restore != nil {
		w.restore = m.handed
	}
	for i := ready.first; i <= ready.last; i++ {
		w.entries = append(w.entries, entryOut(C.raft_entry(m.core, i)))
	}
	m.writes = append(m.writes, w)
}

func (m *ourMember) persist() bool {
	if len(m.writes) == 0 {
		return false
	}
	w := m.writes[0]
	m.writes = m.writes[1:]
	if w.restore != nil {
		m.snapshot, m.entries = w.restore, nil
	}
	m.hard = w.hard
	m.entries = append(slices.DeleteFunc(m.entries, func(e *pb.Entry) bool { return e.GetIndex() >= w.first }), w.entries...)
	m.stepped("a write that ended", C.step_persisted(m.core, m.clock, w.batch, &m.ready))
	return true
}

func (m *ourMember) takeSnapshot() {
	index := m.applied.index
	if index < m.newest.GetMetadata().GetIndex()+snapshotEvery {
		return
	}
	m.newest = &pb.Snapshot{Data: bytesOf(m.applied.sum), Metadata: &pb.SnapshotMetadata{
		Index: &index, Term: new(uint64(C.raft_entry(m.core, C.uint64_t(index)).term)), ConfState: m.groupAt(C.uint64_t(index))}}
	m.snapshot = m.newest
	m.entries = slices.DeleteFunc(m.entries, func(e *pb.Entry) bool { return e.GetIndex() <= index })
	m.stepNumber("its snapshot", C.RAFT_SNAPSHOT_TAKEN, index)
	m.stepNumber("to forget entries", C.RAFT_COMPACT, index-entriesKept)
}

func (m *ourMember) tick() {
	m.clock += tickNs
	if m.clock >= C.raft_deadline(m.core) {
		m.stepNumber("a timeout", C.RAFT_TIMEOUT, 0)
	}
}

func (m *ourMember) receive(msg *pb.Message) {
	var pins runtime.Pinner
	defer pins.Unpin()
	in := messageIn(msg, &pins)
	m.handed = msg.Snapshot
	status := C.step_message(m.core, m.clock, &in, &m.ready)
	what := ""
	if status != 0 {
		what = describe(msg)
	}
	m.stepped(what, status, syscall.EBUSY)
}

func (m *ourMember) leads() uint64 {
	if status := C.raft_status(m.core); status.role == C.RAFT_LEADER {
		return uint64(status.term)
	}
	return 0
}

func (m *ourMember) propose(data []byte) {
	var pins runtime.Pinner
	defer pins.Unpin()
	entry := entryIn(&pb.Entry{Data: data}, &pins)
	m.stepped("a proposal", C.step_propose(m.core, m.clock, &entry, &m.ready), syscall.EBUSY)
}

func (m *ourMember) change(c *pb.ConfChange) {
	change := C.struct_raft_change{kind: C.uint32_t(c.GetType()), member: C.uint64_t(c.GetNodeId())}
	m.stepped("a change", C.step_change(m.core, m.clock, change, &m.ready), syscall.EBUSY)
}

func (m *ourMember) read(name uint64) { m.stepNumber("a read", C.RAFT_READ, name, syscall.EBUSY) }

func (m *ourMember) transfer(to uint64) {
	m.stepNumber("to hand over", C.RAFT_TRANSFER, to, syscall.EBUSY)
}

// Both may be about one who was removed meanwhile.
func (m *ourMember) unreachable(peer uint64) {
	m.stepNumber("word of a lost message", C.RAFT_UNREACHABLE, peer, syscall.EINVAL)
}

func (m *ourMember) snapshotSent(peer uint64, failed bool) {
	m.stepped("word of its snapshot", C.step_sent(m.core, m.clock, C.uint64_t(peer), C.bool(failed), &m.ready), syscall.EINVAL)
}
