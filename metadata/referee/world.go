package main

import (
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	stormTicks  = 300  // between two times of calm
	healedTicks = 1000 // in which a group without faults must agree again
	votersLeast = 3
	votersMost  = 5
	lateTicks   = 3 * electionTicks // a message may be
)

// A member, and what is wrong with it.
type host struct {
	member
	id        uint64
	downUntil int // a tick
	slowUntil int // its disk ends no write
	side      int // it hears only those of the same one
	mute      bool
}

type letter struct {
	*pb.Message
	due int // a tick
}

// A world is one history: members of both kinds, the wires between them, their clients and their faults, all from one seed.
type world struct {
	rng     *rand.Rand
	oracle  oracle
	hosts   []*host // by id - 1; nil: removed and gone
	letters []letter
	now     int
	steps   int  // messages delivered, writes ended and ticks, each at one member
	calm    bool // nothing fails
	loss    int  // of a thousand messages
	seen    tally
}

// How often something happened that the referee is there to see, by its words.
type tally map[string]int

func (w *world) saw(format string, words ...any) { w.seen[fmt.Sprintf(format, words...)]++ }

func newWorld(seed uint64, seen tally) *world {
	var key [32]byte
	copy(key[:], bytesOf(seed))
	cryptorand.Reader = rand.NewChaCha8(key) // where etcd's raft draws its timeouts
	w := &world{rng: rand.New(rand.NewPCG(seed, 0)), seen: seen}
	founders := []uint64{1, 2, 3, 4, 5}[:votersLeast+w.rng.IntN(votersMost-votersLeast+1)]
	w.oracle = newOracle(founders)
	for i := range founders {
		w.addHost(kind((int(seed%2)+i)%2), founders)
	}
	return w
}

func (w *world) addHost(k kind, founders []uint64) {
	id := uint64(len(w.hosts) + 1)
	create := [...]func(*world, uint64, []uint64) member{ours: newOurs, etcds: newEtcd}[k]
	w.hosts = append(w.hosts, &host{member: create(w, id, founders), id: id})
}

func (w *world) close() {
	for _, h := range w.hosts {
		if h != nil {
			h.close()
		}
	}
}

func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

func pick[T any](w *world, of []T) T { return of[w.rng.IntN(len(of))] }

// up is the member if it runs; else nil.
func (w *world) up(id uint64) *host {
	if h := w.hosts[id-1]; h != nil && h.downUntil <= w.now {
		return h
	}
	return nil
}

func (w *world) running() (hosts []*host) {
	for i := range w.hosts {
		if h := w.up(uint64(i + 1)); h != nil {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// ---- what members tell ----

func (w *world) send(m *pb.Message) {
	copies := 1
	if !w.calm && w.oneIn(50) {
		copies++
	}
	for range copies {
		l := letter{m, w.now + w.rng.IntN(2)}
		if !w.calm && w.oneIn(50) {
			l.due += w.rng.IntN(lateTicks)
		}
		w.letters = append(w.letters, l)
	}
}

func (w *world) applies(id uint64, before state, e *pb.Entry, members *pb.ConfState) state {
	if e.GetIndex() != before.index+1 {
		fail("member %d applies entry %d after %d", id, e.GetIndex(), before.index)
	}
	if e.GetType() == pb.EntryConfChange && e.GetIndex() > w.oracle.last() {
		w.saw("changes of the group committed by %v", w.hosts[id-1].kind())
	}
	after := before.after(e)
	w.oracle.has(id, after, members)
	return after
}

func (w *world) restored(id uint64, s state, members *pb.ConfState) {
	w.oracle.has(id, s, members)
	w.saw("snapshots taken over by %v", w.hosts[id-1].kind())
}

func (w *world) answered(id, name, index uint64) {
	w.oracle.answered(id, name, index)
	w.saw("reads answered by %v", w.hosts[id-1].kind())
}

// ---- steps ----

func (w *world) stepped(h *host) {
	w.steps++
	if term := h.leads(); term == 0 || !w.oracle.leads(h.id, term) {
		return
	}
	w.saw("terms led by %v", h.kind())
	if !w.calm && w.oneIn(4) { // what it has sent of its term is then not committed
		w.harm(h)
	}
}

func (w *world) deliver(m *pb.Message) {
	from, to := w.hosts[m.GetFrom()-1], w.up(m.GetTo())
	lost := to == nil || w.rng.IntN(1000) < w.loss || (from != nil && (from.mute || from.side != to.side))
	if !lost {
		if from != nil && from.kind() != to.kind() {
			w.seen[crossing(m.GetType(), from.kind())]++
		}
		to.receive(m)
		w.stepped(to)
	}
	if from == nil || from.leads() != m.GetTerm() || m.GetTerm() == 0 {
		return
	}
	if m.GetType() == pb.MsgSnap {
		from.snapshotSent(m.GetTo(), lost)
	} else if lost && w.oneIn(10) {
		from.unreachable(m.GetTo())
	}
}

func crossing(t pb.MessageType, from kind) string {
	return t.String() + " from " + from.String() + " to the other kind"
}

// deliverDue delivers what is due, in any order. False: nothing was.
func (w *world) deliverDue() bool {
	var due []letter
	w.letters = slices.DeleteFunc(w.letters, func(l letter) bool {
		if l.due <= w.now {
			due = append(due, l)
		}
		return l.due <= w.now
	})
	w.rng.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	for _, l := range due {
		w.deliver(l.Message)
	}
	return len(due) > 0
}

// persistSome ends writes. False: none.
func (w *world) persistSome() (some bool) {
	for _, h := range w.running() {
		for h.slowUntil <= w.now && !w.oneIn(8) && w.up(h.id) != nil && h.persist() {
			some = true
			w.stepped(h)
		}
	}
	return some
}

// tick lets the time of a heartbeat pass. Clients come first: who was stopped meets them before it hears any news.
func (w *world) tick() {
	w.now++
	w.clients()
	for _, h := range w.running() {
		if w.calm || !w.oneIn(10) { // clocks differ
			h.tick()
			w.stepped(h)
		}
	}
	for busy := true; busy; {
		busy = w.persistSome()
		busy = w.deliverDue() || busy
	}
}

// ---- clients and faults ----

func (w *world) clients() {
	for _, h := range w.running() {
		if w.oneIn(8) {
			h.read(w.oracle.newRead())
		}
		for h.leads() != 0 && w.oneIn(2) {
			h.propose(fmt.Appendf(nil, "%0*d", 1+w.rng.IntN(100), w.rng.Uint32()))
		}
	}
}

func (w *world) people() {
	for _, h := range w.running() {
		if h.leads() == 0 {
			continue
		}
		if to := pick(w, h.group().GetVoters()); to != h.id && w.oneIn(60) {
			h.transfer(to)
		} else if w.oneIn(60) {
			h.change(w.nextChange(h.group()))
		}
	}
}

// nextChange keeps both kinds among the voters, as far as this leader knows them.
func (w *world) nextChange(group *pb.ConfState) *pb.ConfChange {
	if len(group.GetLearners()) > 0 {
		if len(group.GetVoters()) < votersMost && !w.oneIn(5) {
			return &pb.ConfChange{Type: new(pb.ConfChangeAddNode), NodeId: new(group.GetLearners()[0])}
		}
		return &pb.ConfChange{Type: new(pb.ConfChangeRemoveNode), NodeId: new(group.GetLearners()[0])}
	}
	var byKind [2][]uint64
	for _, id := range group.GetVoters() {
		if h := w.hosts[id-1]; h != nil {
			byKind[h.kind()] = append(byKind[h.kind()], id)
		}
	}
	fewer := kind(w.rng.IntN(2))
	if len(byKind[fewer]) > len(byKind[1-fewer]) {
		fewer = 1 - fewer
	}
	if len(byKind[ours])+len(byKind[etcds]) > votersLeast && w.oneIn(2) {
		return &pb.ConfChange{Type: new(pb.ConfChangeRemoveNode), NodeId: new(pick(w, byKind[1-fewer]))}
	}
	w.addHost(fewer, nil)
	return &pb.ConfChange{Type: new(pb.ConfChangeAddLearnerNode), NodeId: new(uint64(len(w.hosts)))}
}

func (w *world) harm(h *host) {
	ticks := w.rng.IntN(4 * electionTicks)
	switch w.rng.IntN(6) {
	case 0:
		ticks = 0 // back before anybody has noticed
		fallthrough
	case 1:
		h.restart()
		h.downUntil = w.now + ticks
		w.saw("crashes of %v", h.kind())
	case 2:
		h.slowUntil = w.now + ticks
	case 3:
		h.side = 1 + w.rng.IntN(2)
	case 4:
		h.mute = true
	case 5:
		h.downUntil = w.now + ticks // stopped: it goes on as if nothing had been
	}
}

func (w *world) mendWires() {
	for _, h := range w.hosts {
		if h != nil {
			h.side, h.mute = 0, false
		}
	}
}

func (w *world) storm() {
	w.calm, w.loss = false, pick(w, []int{0, 10, 100, 300})
	for range stormTicks {
		if running := w.running(); len(running) > 0 && w.oneIn(8) {
			w.harm(pick(w, running))
		}
		if w.oneIn(20) {
			w.mendWires()
		}
		w.people()
		w.tick()
	}
}

// heal ends all faults, and fails unless every member of the group then applies what was committed after that.
func (w *world) heal() {
	w.calm, w.loss = true, 0
	w.mendWires()
	before := w.oracle.last()
	for range healedTicks {
		w.tick()
		if !slices.ContainsFunc(idsOf(w.oracle.group()), func(id uint64) bool { return w.hosts[id-1].state().index <= before+snapshotEvery }) {
			w.bury()
			return
		}
	}
	fail("the group %v has not come past entry %d, %d ticks after the last fault", w.oracle.group(), before, healedTicks)
}

// bury switches off who does not belong to the group: until now they could disturb it. No change is on its way, since many entries
// were committed after the last one was asked for.
func (w *world) bury() {
	group := idsOf(w.oracle.group())
	for i, h := range w.hosts {
		if h != nil && !slices.Contains(group, h.id) {
			h.close()
			w.hosts[i] = nil
		}
	}
}
