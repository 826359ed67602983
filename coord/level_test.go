package coord

import (
	"bytes"
	"errors"
	"log/slog"
	"syscall"
	"testing"

	"github.com/teralog/teralog/coord/internal/raftstore"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// oldScene returns a scene with the metadata that an earlier release has left at a level.
// From level 2 on, node 7 is registered with a binary of that level.
func oldScene(t *testing.T, level Level) *scene {
	d := someImage(t).edit()
	if level > firstLevel {
		b := &Broker{Registration: Registration{Node: 7, Incarnation: wire.UUID{7}, MaxLevel: level, Dirs: []BrokerDir{{ID: dirA}, {ID: dirB}}}, Epoch: 1}
		if err := d.replay(d.version+1, entry{{records: []record{levelRaised{level, nodes{7}}, brokerSet{b}}}}); err != nil {
			t.Fatal(err)
		}
	}
	s := &scene{t: t, Image: &d.Image, env: testEnv(), disks: map[wire.NodeID]byte{}}
	s.env.members.Voters = []raft.Peer{seven}
	return s
}

func TestOldLevelsDecideOnlyTheRaise(t *testing.T) {
	for level := firstLevel; level < feature.MinLevel; level++ {
		s := oldScene(t, level)
		for _, cmd := range []Command{
			create("new", 1), DeleteTopic{ID: 2000}, AllocateProducers{1}, Barrier{}, s.registration(7, true),
			RaiseLevel{feature.MinLevel - 1}, RaiseLevel{feature.MinLevel + 1},
		} {
			s.refuses(cmd, "--upgrade-data")
		}
		// A snapshot may be taken before the raise commits.
		if again, err := readImage(state(s.Image)); err != nil || again.Level() != level || !bytes.Equal(state(again), state(s.Image)) {
			t.Fatalf("snapshot of level %d: %v", level, err)
		}
		s.equal(snapshotLevel(state(s.Image)), level)

		s.do(RaiseLevel{feature.MinLevel}, AllocateProducers{1})
		s.equal(s.Level(), feature.MinLevel)
		s.expect("7 [7] [] []")
		s.refuses(RaiseLevel{level}, "cannot be lowered")

		s.equal(s.Deleted(2002), true) // its deletion is still to be completed
		s.do(ConfirmDeleted{7, []wire.TopicID{2002}})
		s.equal(s.Deleted(2002), false)
	}
}

func TestOldRegistrationsBlockOnlyLaterLevels(t *testing.T) {
	for level := clusterLevel; level < feature.MinLevel; level++ {
		s := oldScene(t, level)
		s.do(RaiseLevel{feature.MinLevel})
		s.refuses(RaiseLevel{MaxLevel}, "upgrade its binary first")
		s.restart(7, true)
		s.do(RaiseLevel{MaxLevel})
	}
}

func TestRaiseLevelOfRunningCluster(t *testing.T) {
	s := replicated(t)
	old := s.registration(4, true)
	old.MaxLevel = feature.MinLevel
	s.do(old)
	s.refuses(RaiseLevel{MaxLevel}, "node 4 supports feature level 6 at most")

	s.restart(4, true)
	voter := s.Broker(1)
	if s.do(RaiseLevel{MaxLevel}); s.Level() != MaxLevel || s.Broker(1) != voter {
		t.Fatalf("level %d, and the voter's registration is now %+v", s.Level(), s.Broker(1))
	}
}

// A founder that has never registered has no binary to ask about.
func TestUnregisteredFounderBlocksNoRaise(t *testing.T) {
	d := someImage(t).edit()
	if err := d.replay(d.version+1, entry{{records: []record{levelRaised{feature.MinLevel, nodes{7}}}}}); err != nil {
		t.Fatal(err)
	}
	s := &scene{t: t, Image: &d.Image, env: testEnv()}
	if b := s.Broker(7); b == nil || b.Epoch != 0 {
		t.Fatalf("the founder is %+v", b)
	}
	s.do(RaiseLevel{MaxLevel})
}

func TestSnapshotIsNotStagedUnlessTheLevelIsRaised(t *testing.T) {
	disk := vfs.NewMemFS(1)
	dir, err := storage.OpenDir(disk, dataDir, storage.DirOptions{Node: 7, Boot: "a", Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	if err != nil {
		t.Fatal(err)
	}
	store, err := OpenStore(dir, raft.Peer{ID: 7, Incarnation: raft.UUID(dir.ID())}, slog.New(slog.DiscardHandler), mem.Now{})
	if err != nil {
		t.Fatal(err)
	}
	s := oldScene(t, feature.MinLevel)
	s.restart(7, true)
	s.do(RaiseLevel{MaxLevel})
	disk.Fail(vfs.OpWrite, 1, syscall.ENOSPC) // which leaves the directory usable
	if err := (levelGuard{store.(*raftstore.Store)}).Stage(raft.Snapshot{Index: 1, Term: 1}, 0, state(s.Image)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v at level %d", err, dir.Level())
	}
}
