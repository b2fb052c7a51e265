package main

import (
	"io"
	"log"
	"math"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A member that is etcd's raft, driven as its documentation says: a Ready is written, then sent, then applied.
type etcdMember struct {
	w       *world
	id      uint64
	disk    *raft.MemoryStorage
	node    *raft.RawNode
	applied state
	members *pb.ConfState
}

// newEtcd makes one of a new group, or with no founders one that waits to be told.
func newEtcd(w *world, id uint64, founders []uint64) member {
	m := &etcdMember{w: w, id: id, disk: raft.NewMemoryStorage()}
	if founders != nil {
		must(m.disk.ApplySnapshot(birth(founders)))
		must(m.disk.SetHardState(&pb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))}))
	}
	m.restart()
	return m
}

func (m *etcdMember) kind() kind           { return etcds }
func (m *etcdMember) state() state         { return m.applied }
func (m *etcdMember) group() *pb.ConfState { return m.members }
func (m *etcdMember) close()               {}

func (m *etcdMember) restart() {
	snapshot, err := m.disk.Snapshot()
	must(err)
	m.applied, m.members = stateOf(snapshot), snapshot.GetMetadata().GetConfState()
	m.node, err = raft.NewRawNode(&raft.Config{
		ID: m.id, Storage: m.disk, Applied: m.applied.index,
		ElectionTick: electionTicks, HeartbeatTick: 1,
		MaxSizePerMsg: messageBytes, MaxInflightMsgs: inflightMax, MaxCommittedSizePerReady: math.MaxUint64,
		CheckQuorum: true, PreVote: true, StepDownOnRemoval: true, DisableProposalForwarding: true,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	must(err)
}

func (m *etcdMember) tick() { m.node.Tick() }

func (m *etcdMember) receive(msg *pb.Message) {
	// Answers of who is no member any more are refused. Step may change the message, which can be delivered twice.
	if err := m.node.Step(proto.CloneOf(msg)); err != nil && err != raft.ErrStepPeerNotFound {
		fail("etcd member %d refuses %s: %v", m.id, describe(msg), err)
	}
}

func (m *etcdMember) persist() bool {
	if !m.node.HasReady() {
		return false
	}
	ready := m.node.Ready()
	if !raft.IsEmptySnap(ready.Snapshot) {
		must(m.disk.ApplySnapshot(ready.Snapshot))
		m.applied, m.members = stateOf(ready.Snapshot), ready.Snapshot.GetMetadata().GetConfState()
		m.w.restored(m.id, m.applied, m.members)
	}
	must(m.disk.Append(ready.Entries))
	if !raft.IsEmptyHardState(ready.HardState) {
		must(m.disk.SetHardState(ready.HardState))
	}
	for _, msg := range ready.Messages {
		if msg.GetFrom() == m.id { // a follower passes another's read on under that one's name, which no wire of ours would carry
			m.w.send(msg)
		}
	}
	for _, e := range ready.CommittedEntries {
		m.apply(e)
	}
	for _, read := range ready.ReadStates {
		m.w.answered(m.id, numberOf(read.RequestCtx), read.Index)
	}
	m.node.Advance(ready)
	m.takeSnapshot()
	return true
}

func (m *etcdMember) apply(e *pb.Entry) {
	if e.GetType() == pb.EntryConfChange {
		c := &pb.ConfChange{}
		must(proto.Unmarshal(e.Data, c))
		m.members = m.node.ApplyConfChange(c)
	}
	m.applied = m.w.applies(m.id, m.applied, e, m.members)
}

func (m *etcdMember) takeSnapshot() {
	last, err := m.disk.Snapshot()
	must(err)
	if m.applied.index < last.GetMetadata().GetIndex()+snapshotEvery {
		return
	}
	_, err = m.disk.CreateSnapshot(m.applied.index, m.members, bytesOf(m.applied.sum))
	must(err)
	must(m.disk.Compact(m.applied.index - entriesKept))
}

func (m *etcdMember) leads() uint64 {
	if status := m.node.BasicStatus(); status.RaftState == raft.StateLeader {
		return status.GetTerm()
	}
	return 0
}

func (m *etcdMember) read(name uint64)        { m.node.ReadIndex(bytesOf(name)) }
func (m *etcdMember) propose(data []byte)     { _ = m.node.Propose(data) }
func (m *etcdMember) change(c *pb.ConfChange) { _ = m.node.ProposeConfChange(c) }
func (m *etcdMember) transfer(to uint64)      { m.node.TransferLeader(to) }
func (m *etcdMember) unreachable(peer uint64) { m.node.ReportUnreachable(peer) }

func (m *etcdMember) snapshotSent(peer uint64, failed bool) {
	status := raft.SnapshotFinish
	if failed {
		status = raft.SnapshotFailure
	}
	m.node.ReportSnapshot(peer, status)
}
