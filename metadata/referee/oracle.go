package main

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// All that was applied up to an index, summed up in its order: equal sums are equal logs.
type state struct{ index, sum uint64 }

func (s state) after(e *pb.Entry) state {
	h := fnv.New64a()
	for _, part := range [][]byte{bytesOf(s.sum), bytesOf(e.GetIndex()), bytesOf(e.GetTerm()), bytesOf(uint64(e.GetType())), e.Data} {
		h.Write(part)
	}
	return state{e.GetIndex(), h.Sum64()}
}

// What the first member that got so far had there.
type agreed struct {
	sum     uint64
	members *pb.ConfState
	by      uint64
}

// The oracle is told what every member does, and knows none of them.
type oracle struct {
	log     []agreed          // by index
	leaders map[uint64]uint64 // by term
	reads   []uint64          // by name: the last index that anybody had applied when it was asked
}

func newOracle(founders []uint64) oracle {
	return oracle{log: []agreed{{}, {members: &pb.ConfState{Voters: founders}}}, leaders: map[uint64]uint64{}, reads: []uint64{0}}
}

func (o *oracle) last() uint64         { return uint64(len(o.log) - 1) }
func (o *oracle) group() *pb.ConfState { return o.log[o.last()].members }

// has fails unless all members who were at this index had the same log, and the same group.
func (o *oracle) has(id uint64, s state, members *pb.ConfState) {
	if s.index == o.last()+1 {
		o.log = append(o.log, agreed{s.sum, members, id})
	}
	if s.index > o.last() {
		fail("member %d is at entry %d, and nobody has applied %d", id, s.index, o.last()+1)
	}
	first := o.log[s.index]
	if first.sum != s.sum {
		fail("members %d and %d have committed different logs up to entry %d", first.by, id, s.index)
	}
	if !slices.Equal(first.members.GetVoters(), members.GetVoters()) || !slices.Equal(first.members.GetLearners(), members.GetLearners()) {
		fail("at entry %d the group is %v for member %d, and %v for %d", s.index, first.members, first.by, members, id)
	}
}

// leads is true the first time that it hears of this term.
func (o *oracle) leads(id, term uint64) bool {
	other, known := o.leaders[term]
	if known && other != id {
		fail("members %d and %d both lead in term %d", other, id, term)
	}
	o.leaders[term] = id
	return !known
}

func (o *oracle) newRead() uint64 {
	o.reads = append(o.reads, o.last())
	return uint64(len(o.reads) - 1)
}

func (o *oracle) answered(id, name, index uint64) {
	if index < o.reads[name] {
		fail("member %d answers a read as of entry %d, although %d was applied before it was asked", id, index, o.reads[name])
	}
}

// birth is the snapshot that the first disks of a group have.
func birth(founders []uint64) *pb.Snapshot {
	return &pb.Snapshot{Data: bytesOf(0), Metadata: &pb.SnapshotMetadata{
		Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &pb.ConfState{Voters: founders}}}
}

func stateOf(s *pb.Snapshot) state {
	if raft.IsEmptySnap(s) {
		return state{}
	}
	return state{s.GetMetadata().GetIndex(), numberOf(s.Data)}
}

// idsOf are voters and learners, rising.
func idsOf(members *pb.ConfState) []uint64 {
	return slices.Sorted(slices.Values(slices.Concat(members.GetVoters(), members.GetLearners())))
}

func bytesOf(n uint64) []byte       { return binary.BigEndian.AppendUint64(nil, n) }
func numberOf(b []byte) uint64      { return binary.BigEndian.Uint64(b) }
func describe(m *pb.Message) string { return raft.DescribeMessage(m, nil) }

// fail ends a history as etcd's raft does where it finds something that cannot be.
func fail(format string, words ...any) { panic(fmt.Sprintf(format, words...)) }

func must(err error) {
	if err != nil {
		panic(err)
	}
}
