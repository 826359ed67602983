package repl

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// gather writes to n partitions, whose flushes then wait to be made together.
func (s *shop) gather(n int) {
	s.t.Helper()
	for i := range n {
		s.produce(i, true, wire.AcksAll)
	}
	time.Sleep(asyncEvery + mergeEvery/2)
	synctest.Wait()
	if s.set.dirs()[0].flusher.Waiting() == 0 {
		s.t.Fatal("no flushes wait to be merged")
	}
}

// TestMergedFlush writes to hundreds of async partitions: their background flush is
// one sync of the file system. Partitions whose acks wait are flushed one by one
// beside it, and few are as ever.
func TestMergedFlush(t *testing.T) {
	const n = 400
	synctest.Test(t, func(t *testing.T) {
		s := openShop(t, 1, n, Settings{}, SetConfig{PointEvery: time.Hour})
		defer s.stop()
		defer s.set.Close()
		synced := wire.PartitionID{Topic: 77}
		if err := leadAlone(s.set, "u", synced, s.set.dirs()[0].storage, Settings{Flush: Sync}, 0, true, s.clock.Now()); err != nil {
			t.Fatal(err)
		}
		// writes produces once to so many, and returns what their flushes took once
		// the last is due.
		writes := func(many int) (files, volume int) {
			t.Helper()
			synctest.Wait()
			s.disks[0].ResetCounts()
			var ends [n]wire.Offset
			for i := range many {
				ends[i] = s.leader(i).View().End + 1
				s.produce(i, true, wire.AcksAll).want(t, wire.CodeOK, ends[i]-1)
			}
			time.Sleep(asyncEvery + 2*mergeEvery + time.Millisecond)
			synctest.Wait()
			for i := range many {
				if v := s.leader(i).View(); v.Flushed != ends[i] {
					t.Fatalf("of %d written to, partition %d is flushed to %d of %d", many, i, v.Flushed, ends[i])
				}
			}
			return s.disks[0].Count(vfs.OpSync), s.disks[0].Count(vfs.OpSyncVolume)
		}

		if files, volume := writes(minMerged - 1); files != minMerged-1 || volume != 0 {
			t.Fatalf("few: %d syncs of files, %d of the file system", files, volume)
		}
		time.Sleep(time.Second)
		if files, volume := writes(n); files != minMerged-1 || volume != 1 {
			t.Fatalf("many: %d syncs of files, %d of the file system", files, volume)
		}
		time.Sleep(time.Second) // by now it has found too few
		if files, volume := writes(3); files != 3 || volume != 0 {
			t.Fatalf("few again: %d syncs of files, %d of the file system", files, volume)
		}

		// While it runs, an ack of a sync topic takes one sync of its own.
		time.Sleep(time.Second)
		s.gather(n)
		p, err := s.set.Leader(synced)
		if err != nil {
			t.Fatal(err)
		}
		s.disks[0].ResetCounts()
		answered := 0
		produce(p, []Write{{Batch: testBatch(t, 0, 0, 1, 0, "v"), Acks: wire.AcksAll, Done: func(_ storage.Appended, err error) {
			if answered++; err != nil {
				t.Error(err)
			}
		}}}, true)
		synctest.Wait()
		if files, volume := s.disks[0].Count(vfs.OpSync), s.disks[0].Count(vfs.OpSyncVolume); answered != 1 || files != 1 || volume != 0 {
			t.Fatalf("a sync topic beside it: %d answers, %d syncs of files, %d of the file system", answered, files, volume)
		}

		// After one that takes longer than its logs account for there is none for a while.
		slow := func(took time.Duration) {
			time.Sleep(2 * time.Second)
			s.disks[0].BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSyncVolume {
					time.Sleep(took)
				}
				return nil
			})
			for i := range n {
				s.produce(i, true, wire.AcksAll)
			}
			time.Sleep(10 * time.Second)
			synctest.Wait()
			s.disks[0].BeforeOp(nil)
		}
		slow(1160 * time.Millisecond) // for 337 logs
		if files, volume := writes(n); files != minMerged-1 || volume != 1 {
			t.Fatalf("after one that its logs made slow: %d syncs of files, %d of the file system", files, volume)
		}
		slow(1170 * time.Millisecond)
		if files, volume := writes(n); files != n || volume != 0 {
			t.Fatalf("after a slow one: %d syncs of files, %d of the file system", files, volume)
		}
		time.Sleep(mergePause)
		if files, volume := writes(n); files != minMerged-1 || volume != 1 {
			t.Fatalf("a while after it: %d syncs of files, %d of the file system", files, volume)
		}

		// A sync of the file system that fails says nothing, and is the last; those of
		// the files do.
		time.Sleep(2 * time.Second)
		s.disks[0].BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpSyncVolume {
				return vfs.ErrElsewhere
			}
			return nil
		})
		if files, volume := writes(n); files != n || volume != 1 {
			t.Fatalf("after a failure: %d syncs of files, %d of the file system", files, volume)
		}
		if files, volume := writes(n); files != n || volume != 0 {
			t.Fatalf("soon after it: %d syncs of files, %d of the file system", files, volume)
		}
		s.disks[0].BeforeOp(nil)
		time.Sleep(2 * mergePause)
		if files, volume := writes(n); files != n || volume != 0 {
			t.Fatalf("long after it: %d syncs of files, %d of the file system", files, volume)
		}
		if err := s.set.dirs()[0].disk.Err(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestBusyLogsShareOneSyncfsPerPeriod(t *testing.T) {
	const n, periods, turn = 400, 4, asyncEvery / 2
	synctest.Test(t, func(t *testing.T) {
		s := openShop(t, 1, n, Settings{}, SetConfig{PointEvery: time.Hour})
		defer s.stop()
		defer s.set.Close()
		write := func() {
			for k := range n * int(periods*asyncEvery/turn) {
				if v := s.leader(k % n).View(); time.Duration(v.End-v.Flushed)*turn > asyncEvery+mergeEvery {
					t.Fatalf("partition %d is flushed to %d of %d", k%n, v.Flushed, v.End)
				}
				s.produce(k%n, true, wire.AcksAll)
				time.Sleep(turn / n)
			}
		}
		write()
		s.disks[0].ResetCounts()
		write()
		if files, volume := s.disks[0].Count(vfs.OpSync), s.disks[0].Count(vfs.OpSyncVolume); files != 0 || volume != periods {
			t.Fatalf("%d syncs of files and %d of the file system in %d periods", files, volume, periods)
		}

		// A log with a shorter interval does not wait for the others.
		eager := wire.PartitionID{Topic: 77}
		if err := leadAlone(s.set, "u", eager, s.set.dirs()[0].storage, Settings{FlushEvery: time.Millisecond}, 0, true, s.clock.Now()); err != nil {
			t.Fatal(err)
		}
		p := s.set.Replica(eager)
		for end := wire.Offset(1); end <= 4; end++ {
			produce(p, []Write{{Batch: testBatch(t, 0, 0, 1, 0, "v"), Acks: wire.AcksAll, Done: func(storage.Appended, error) {}}}, true)
			time.Sleep(mergeEvery + 10*time.Millisecond)
			if got := p.View().Flushed; got != end {
				t.Fatalf("beside aligned logs, one is flushed to %d of %d", got, end)
			}
		}
	})
}

// TestCheckpointsRoundRobin has more partitions written to all along than the checkpointer can
// keep up with: few of them are asked ahead of it, and none is passed over.
func TestCheckpointsRoundRobin(t *testing.T) {
	testenv.Long(t)
	const n = 10 * checkpoint.MaxCaptured
	for _, sync := range []time.Duration{0, time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			s := openShop(t, 1, n, Settings{FlushEvery: time.Second / 2}, SetConfig{})
			defer s.stop()
			defer s.set.Close()
			s.disks[0].BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSync {
					time.Sleep(sync)
				}
				return nil
			})
			defer s.disks[0].BeforeOp(nil)
			for range 4 {
				captured := 0
				for i := range n {
					s.produce(i, true, wire.AcksAll)
					if s.leader(i).log.checkpoints.Captured() {
						captured++
					}
				}
				if captured > checkpoint.MaxCaptured {
					t.Fatalf("%d checkpoints wait", captured)
				}
				time.Sleep(time.Second)
				synctest.Wait()
			}
			for i := range n {
				if sync == 0 && !s.set.dirs()[0].storage.Known(s.id(i)) {
					t.Fatalf("partition %d has no recovery point", i)
				}
			}
		})
	}
}

// TestMergedFlushFails: what a failed write-back lost shows when each is
// flushed by itself, and ends the directory.
func TestMergedFlushFails(t *testing.T) {
	const n = 300
	synctest.Test(t, func(t *testing.T) {
		s := openShop(t, 1, n, Settings{}, SetConfig{PointEvery: time.Hour})
		defer s.stop()
		defer s.set.Close()
		s.disks[0].Fail(vfs.OpSyncVolume, 1, syscall.EIO)
		for i := range n {
			s.produce(i, true, wire.AcksAll)
		}
		time.Sleep(asyncEvery + 2*mergeEvery)
		synctest.Wait()
		if s.set.dirs()[0].disk.Err() == nil {
			t.Fatal("the directory serves on")
		}
	})
}

// TestCloseDuringMergedFlush closes a set, and a partition of one, whose logs wait to be
// flushed together.
func TestCloseDuringMergedFlush(t *testing.T) {
	const n = 300
	synctest.Test(t, func(t *testing.T) {
		s := openShop(t, 1, n, Settings{}, SetConfig{PointEvery: time.Hour})
		defer s.stop()
		s.gather(n)
		began := time.Now()
		for _, ends := range s.set.Close() {
			if len(ends) != n {
				t.Fatalf("%d logs closed", len(ends))
			}
		}
		if took := time.Since(began); took > mergeEvery {
			t.Fatalf("it took %v", took)
		}
	})
}

// A background flush could join a syncfs, for which the close would then wait.
func TestClosingLogPlansOnlyAwaitedFlushes(t *testing.T) {
	r := newRig(t, Settings{}, SetConfig{})
	r.do([]string{"produce", "a"})
	r.do([]string{"turn"})
	r.p.loop.beginClose(errShutdown)
	for _, awaited := range []bool{false, true} {
		if due, _ := r.p.log.planFlush(awaited, at(5000)); due != awaited {
			t.Errorf("awaited %t: a flush is due: %t", awaited, due)
		}
	}
}
