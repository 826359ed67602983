package dataplane

import (
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestNoReadsBeforeTheReplicaLeads(t *testing.T) {
	dir, err := storage.OpenDir(vfs.NewMemFS(1), "data", storage.DirOptions{Node: 1, Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	if err != nil {
		t.Fatal(err)
	}
	noPeers := func(wire.NodeID, repl.Lane, wire.Message, wire.Message, func(*mem.Buf, error)) {}
	set := repl.NewSet(repl.SetConfig{Dirs: []*storage.Dir{dir}, Self: 1, Manual: true, Call: noPeers})
	id, now := wire.PartitionID{Topic: wire.FirstUserTopic}, mem.Now{Mono: 1}
	if err := set.Open("t", id, dir, repl.Settings{}, true, now); err != nil {
		t.Fatal(err)
	}
	d := &Plane{Config: Config{Partition: set.Leader}}
	set.Replica(id).Assign(repl.Assignment{Leader: 1, LeaderEpoch: 1, Replicas: []wire.NodeID{1}, ISR: []wire.NodeID{1}, MinISR: 1})
	if _, _, err := d.Reader(id); err != wire.CodeNotLeader {
		t.Errorf("before the assignment is applied: %v", err)
	}
	for _, step := range set.Steps(nil, now) {
		set.Step(step, now)
	}
	if _, _, err := d.Reader(id); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}
