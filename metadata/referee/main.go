// larder-referee lets our consensus core and etcd's raft be members of the same groups, under faults, and fails unless all of them
// commit the same log. It is a test: docs/design/master-tests.md.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A run has proved little unless each of these went both ways.
var mustCross = []pb.MessageType{
	pb.MsgApp, pb.MsgAppResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgSnap, pb.MsgHeartbeat,
	pb.MsgHeartbeatResp, pb.MsgTimeoutNow, pb.MsgReadIndex, pb.MsgReadIndexResp,
}

// history runs storms and calms for so many steps at least.
func history(seed uint64, steps int, seen tally) (err error) {
	w := newWorld(seed, seen)
	defer w.close()
	defer func() {
		if words := recover(); words != nil {
			err = fmt.Errorf("step %d: %v\nagain: larder-referee -seed %d -seeds 1 -steps %d", w.steps, words, seed, steps)
		}
	}()
	for w.steps < steps {
		w.storm()
		w.heal()
	}
	seen["steps"] += w.steps
	seen["entries committed"] += int(w.oracle.last())
	return nil
}

func run(seed, seeds uint64, steps int) error {
	seen := tally{}
	for i := range seeds {
		if err := history(seed+i, steps, seen); err != nil {
			return err
		}
	}
	for _, what := range slices.Sorted(maps.Keys(seen)) {
		fmt.Printf("%10d %s\n", seen[what], what)
	}
	for _, t := range mustCross {
		for _, from := range []kind{ours, etcds} {
			if seen[crossing(t, from)] == 0 {
				return fmt.Errorf("there was no %s: too few steps", crossing(t, from))
			}
		}
	}
	fmt.Printf("seeds %d to %d: %d steps, the same log everywhere\n", seed, seed+seeds-1, seen["steps"])
	return nil
}

func main() {
	seed := flag.Uint64("seed", 1, "of the first history")
	seeds := flag.Uint64("seeds", 1, "histories")
	steps := flag.Int("steps", 1_000_000, "of each")
	flag.Parse()
	if err := run(*seed, *seeds, *steps); err != nil {
		fmt.Fprintln(os.Stderr, "larder-referee:", err)
		os.Exit(1)
	}
}
