package coord

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// recoverQuorum gives the scene the metadata of a recovery on node 1.
func (s *scene) recoverQuorum() {
	s.t.Helper()
	d := s.edit()
	d.version += indexGap
	if err := d.recover(1, nil, s.env.now); err != nil {
		s.t.Fatal(err)
	}
	s.Image = &d.Image
}

// checkArchive does for p0 what tiered storage does once it has found no objects.
func (s *scene) checkArchive() {
	s.do(Put{Ops: []Op{{Table: ArchiveCheckTable, Key: p0.String(), Delete: true}}})
}

func (s *scene) restartAll(trusted bool) {
	for _, b := range s.Brokers() {
		s.restart(b.Node, trusted)
	}
}

func TestRecoveriesRepeatNoLeaderEpoch(t *testing.T) {
	s := replicated(t)
	for range 2 {
		before := s.Partition(p0).LeaderEpoch
		s.recoverQuorum()
		s.equal(s.Partition(p0).LeaderEpoch, before+epochGap)
	}
	s.equal(s.MissedRecovery(1) != nil, true)
	s.restartAll(true)
	s.equal(s.MissedRecovery(1) != nil, false)
	s.checkArchive()
	const unseen = 9 * epochGap
	s.do(s.logEnd(1, unseen, 5), s.logEnd(2, 0, 5), s.logEnd(3, 0, 5))
	s.equal(s.Partition(p0).LeaderEpoch, unseen+1)
}

// Node 3 has the longest log, but the recovered metadata does not know it as in sync.
func TestRecoveryBelievesOnlyATailFromBeyondItsBaseline(t *testing.T) {
	for lastEpoch, wantLoss := range []wire.Offset{50, 70} {
		s := replicated(t)
		s.do(s.propose(p0, 1, 2))
		old := s.Partition(p0).LeaderEpoch
		s.do(TransferLeader{ID: p0, To: 2})
		s.handOver()
		s.recoverQuorum()
		s.restartAll(true)
		s.checkArchive()
		s.do(s.logEnd(1, old, 50), s.logEnd(2, old, 50), s.logEnd(3, old+wire.Epoch(lastEpoch), 70))
		s.equal(s.Partition(p0).LossOffset, wantLoss)
	}
}

func TestElectionAfterARecoveryWaitsForTheArchive(t *testing.T) {
	s := replicated(t)
	s.do(RaiseLevel{MaxLevel})
	s.recoverQuorum()
	s.restartAll(true)
	s.do(s.logEnd(1, 0, 5), s.logEnd(2, 0, 5), s.logEnd(3, 0, 5))
	s.pass(time.Hour)
	s.expect("-1 [] [] [1 2 3]")
	s.do(ElectUnclean{ID: p0})
	s.expect("1 [1] [] []")
}

func openDataDir(t *testing.T, disk *vfs.MemFS) *storage.Dir {
	dir, err := storage.OpenDir(disk, dataDir, storage.DirOptions{Node: 7, Boot: "a", Reserve: -1})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// recoverOn fails the nth disk operation of a recovery, and reports whether there was one.
func recoverOn(t *testing.T, disk *vfs.MemFS, nth int) (injected bool, err error) {
	dir := openDataDir(t, disk)
	disk.BeforeOp(func(vfs.Op) error {
		nth--
		if nth == 0 {
			return syscall.EMFILE
		}
		return nil
	})
	s, err := OpenSurvivor(dir, mem.Now{})
	if err == nil {
		err = s.Recover(nil, nil, mem.Now{})
	}
	return nth <= 0, err
}

func TestRecoveryKeepsEveryTopicThroughDiskErrors(t *testing.T) {
	const topics = 6
	original := vfs.NewMemFS(1)
	n := mustStart(t, original, "a", Options{SnapshotEvery: 5})
	for i := range topics {
		if _, err := n.do(create(fmt.Sprint("t", i), 1)); err != nil {
			t.Fatal(err)
		}
	}
	for nth, injected := 1, true; injected; nth++ {
		disk := original.Clone()
		var err error
		injected, err = recoverOn(t, disk, nth)
		dir := openDataDir(t, disk.Crash(vfs.CrashNone))
		after, openErr := OpenSurvivor(dir, mem.Now{})
		if openErr != nil || after.Damaged {
			t.Fatalf("operation %d failed (%v): the metadata is damaged: %v", nth, err, openErr)
		}
		image := after.Image
		for i := range topics {
			if image.Topic(fmt.Sprint("t", i)) == nil {
				t.Fatalf("operation %d failed (%v): topic %d is lost", nth, err, i)
			}
		}
		recovered := image.version >= indexGap && after.Term > termGap && dir.Level() == int(image.Level())
		if !recovered && (err == nil || !injected) {
			t.Fatalf("operation %d failed (%v): version %d in term %d", nth, err, image.version, after.Term)
		}
	}
}

func TestRecoveryWritesNoLogThatCannotBeUsed(t *testing.T) {
	f := func(name string, disk *vfs.MemFS) {
		t.Helper()
		s, err := OpenSurvivor(openDataDir(t, disk), mem.Now{})
		if err != nil {
			t.Fatal(err)
		}
		if s.Recover(nil, nil, mem.Now{}) == nil {
			t.Errorf("recovered although %s", name)
		}
	}
	f("too few terms are left", bootstrapped(t, raft.MaxTerm-termGap))

	disk := bootstrapped(t, 1)
	if err := storage.ReplaceFile(disk, dataDir+"/metadata/damaged", []byte("unreadable")); err != nil {
		t.Fatal(err)
	}
	disk.Fail("remove:damaged", 0, syscall.EMFILE)
	f("the damage mark stays", disk)
}

// The sample is what released brokers store. Never change it.
func TestFrozenLostReason(t *testing.T) {
	if b := (Broker{Fenced: true, Reason: "given up by `teralog cluster recover`"}); !b.Lost() {
		t.Fatalf("%q no longer marks a lost broker", b.Reason)
	}
}
