package main

// Our messages as etcd's, and back. Kinds and fields are the same; a context is a number here and bytes there, and that of a
// member's read travels there as an entry.

// #include "metadata/raft/raft.h"
import "C"

import (
	"runtime"
	"slices"
	"unsafe"

	pb "go.etcd.io/raft/v3/raftpb"
)

const forced = "CampaignTransfer" // RAFT_FORCED

func isVote(t pb.MessageType) bool { return t == pb.MsgVote || t == pb.MsgPreVote }
func isRead(t pb.MessageType) bool { return t == pb.MsgReadIndex || t == pb.MsgReadIndexResp }

func entryIn(e *pb.Entry, pins *runtime.Pinner) C.struct_raft_entry {
	in := C.struct_raft_entry{
		index: C.uint64_t(e.GetIndex()), term: C.uint64_t(e.GetTerm()), kind: C.uint32_t(e.GetType()), len: C.uint32_t(len(e.Data)),
	}
	if len(e.Data) > 0 {
		pins.Pin(&e.Data[0])
		in.data = unsafe.Pointer(&e.Data[0])
	}
	return in
}

func entryOut(e *C.struct_raft_entry) *pb.Entry {
	return &pb.Entry{
		Index: new(uint64(e.index)), Term: new(uint64(e.term)), Type: new(pb.EntryType(e.kind)), Data: C.GoBytes(e.data, C.int(e.len)),
	}
}

func membersOut(members *C.struct_raft_members) *pb.ConfState {
	out := &pb.ConfState{}
	for _, m := range members.m[:members.count] {
		if m.learner {
			out.Learners = append(out.Learners, uint64(m.id))
		} else {
			out.Voters = append(out.Voters, uint64(m.id))
		}
	}
	return out
}

func snapshotIn(s *pb.Snapshot) C.struct_raft_snapshot {
	in := C.struct_raft_snapshot{index: C.uint64_t(s.GetMetadata().GetIndex()), term: C.uint64_t(s.GetMetadata().GetTerm())}
	members := s.GetMetadata().GetConfState()
	for i, id := range idsOf(members) {
		in.members.m[i] = C.struct_raft_member{id: C.uint64_t(id), learner: C.bool(slices.Contains(members.GetLearners(), id))}
		in.members.count++
	}
	return in
}

func messageIn(m *pb.Message, pins *runtime.Pinner) C.struct_raft_message {
	in := C.struct_raft_message{
		kind: C.uint32_t(m.GetType()), reject: C.bool(m.GetReject()),
		from: C.uint64_t(m.GetFrom()), to: C.uint64_t(m.GetTo()), term: C.uint64_t(m.GetTerm()), log_term: C.uint64_t(m.GetLogTerm()),
		index: C.uint64_t(m.GetIndex()), commit: C.uint64_t(m.GetCommit()), reject_hint: C.uint64_t(m.GetRejectHint()),
	}
	switch {
	case isRead(m.GetType()):
		in.context = C.uint64_t(numberOf(m.Entries[0].Data))
	case isVote(m.GetType()) && string(m.Context) == forced:
		in.context = C.RAFT_FORCED
	case m.Snapshot != nil:
		snapshot := snapshotIn(m.Snapshot)
		pins.Pin(&snapshot)
		in.snapshot = &snapshot
	case len(m.Entries) > 0:
		entries := make([]C.struct_raft_entry, len(m.Entries))
		for i, e := range m.Entries {
			entries[i] = entryIn(e, pins)
		}
		pins.Pin(&entries[0])
		in.entries, in.count = &entries[0], C.uint32_t(len(entries))
	case len(m.Context) > 0:
		in.context = C.uint64_t(numberOf(m.Context))
	}
	return in
}

// messageOut has newest, the sender's snapshot, for the state that goes with a message about it.
func messageOut(m *C.struct_raft_message, newest *pb.Snapshot) *pb.Message {
	out := &pb.Message{
		Type: new(pb.MessageType(m.kind)), Reject: new(bool(m.reject)),
		From: new(uint64(m.from)), To: new(uint64(m.to)), Term: new(uint64(m.term)), LogTerm: new(uint64(m.log_term)),
		Index: new(uint64(m.index)), Commit: new(uint64(m.commit)), RejectHint: new(uint64(m.reject_hint)),
	}
	for _, e := range unsafe.Slice(m.entries, m.count) {
		out.Entries = append(out.Entries, entryOut(&e))
	}
	switch {
	case isRead(out.GetType()):
		out.Entries = []*pb.Entry{{Data: bytesOf(uint64(m.context))}}
	case isVote(out.GetType()) && m.context == C.RAFT_FORCED:
		out.Context = []byte(forced)
	case m.snapshot != nil:
		out.Snapshot = &pb.Snapshot{Data: newest.GetData(), Metadata: &pb.SnapshotMetadata{
			Index: new(uint64(m.snapshot.index)), Term: new(uint64(m.snapshot.term)), ConfState: membersOut(&m.snapshot.members)}}
	case m.context != 0:
		out.Context = bytesOf(uint64(m.context))
	}
	return out
}
