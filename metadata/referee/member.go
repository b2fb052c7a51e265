package main

import (
	pb "go.etcd.io/raft/v3/raftpb"
)

// Time passes in ticks, as it does for etcd's raft.
const (
	electionTicks = 10
	tickNs        = 100_000_000
	messageBytes  = 256 // of entries in one append: few, so that a log takes many
	inflightMax   = 8
	snapshotEvery = 40 // entries
	entriesKept   = 10 // behind a snapshot
)

// Whose implementation a member is.
type kind int

const (
	ours kind = iota
	etcds
)

func (k kind) String() string { return [...]string{"larder", "etcd"}[k] }

// A member of either kind with its disk. What it sends, applies and answers it tells its world. All speak raftpb among them.
type member interface {
	kind() kind
	// restart loses all that is not on the disk.
	restart()
	tick()
	receive(m *pb.Message)
	// persist ends the oldest write that is under way; false: there is none.
	persist() bool
	// leads is the term in which it leads; 0: it does not.
	leads() uint64
	// state is how far it has applied, and the sum of all that.
	state() state
	group() *pb.ConfState
	read(name uint64)
	// Only of a leader; what it cannot do now is dropped.
	propose(data []byte)
	change(c *pb.ConfChange)
	transfer(to uint64)
	unreachable(peer uint64)
	snapshotSent(peer uint64, failed bool)
	close()
}
