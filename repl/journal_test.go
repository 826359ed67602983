package repl

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// stalledJournal returns sync partitions of which the first has a write in a round whose
// fsync waits for release to be closed.
func stalledJournal(t *testing.T, partitions int, release chan struct{}) (*shop, *answer) {
	s := openShopWith(t, 1, partitions, Settings{Flush: Sync}, SetConfig{PointEvery: time.Hour}, 0)
	s.settled(0).want(t, wire.CodeOK, 0) // has the journal created
	s.disks[0].ResetCounts()
	s.disks[0].BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && strings.Contains(op.Name, "journal") {
			<-release
		}
		return nil
	})
	first := s.produce(0, false, wire.AcksAll)
	synctest.Wait()
	first.waits(t)
	return s, first
}

func TestSyncPartitionsShareOneFsync(t *testing.T) {
	const partitions = 96
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		s, first := stalledJournal(t, 1+partitions, release)
		defer s.stop()
		defer s.set.Close()
		var answers []*answer
		for i := range partitions {
			answers = append(answers, s.settled(1+i))
			answers[i].waits(t)
		}
		close(release)
		synctest.Wait()
		first.want(t, wire.CodeOK, 1)
		for _, a := range answers {
			a.want(t, wire.CodeOK, 0)
		}
		if got := s.disks[0].Count(vfs.OpSync); got != 2 {
			t.Errorf("two rounds took %d fsyncs, want 2", got)
		}
	})
}

func TestHungJournalFailsDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		s, first := stalledJournal(t, 1, release)
		defer s.stop()
		defer s.set.Close()
		dir := s.set.dirs()[0].storage
		time.Sleep(2 * time.Second)
		if !s.set.Slow(dir) {
			t.Error("the directory is not slow")
		}
		time.Sleep(time.Minute)
		if first.times.Load() != 1 || first.err == nil || dir.Failed() == nil {
			t.Errorf("the write got %v and the directory %v, want failures", first.err, dir.Failed())
		}
	})
}

// The caller of Drop goes on to delete or move the files, which a round may still read.
func TestDropWaitsForRunningRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		s, first := stalledJournal(t, 1, release)
		defer s.stop()
		defer s.set.Close()
		dropped := make(chan error, 1)
		go func() { dropped <- s.set.Drop(s.id(0)) }()
		synctest.Wait()
		if len(dropped) > 0 {
			t.Error("the log was closed during its round")
		}
		close(release)
		if err := <-dropped; err != nil {
			t.Error(err)
		}
		first.want(t, wire.CodeOK, 1)
	})
}
