package storage

import (
	"syscall"
	"testing"

	"github.com/teralog/teralog/wire"
)

// A record arrives after the disk has finished, and before the flush reports its result.
func TestFlushVouchesOnlyForWhatItSynced(t *testing.T) {
	f := func(name, lastCall string, flush func(r *diskRig) wire.Offset) {
		t.Run(name, func(t *testing.T) {
			r := newDiskRig(t, false)
			r.journalRecord()
			r.must(r.append(10))
			r.fs.AfterOp(func(op Op) {
				if op.Kind == lastCall {
					r.fs.AfterOp(nil)
					r.must(r.append(10))
				}
			})
			for _, want := range []wire.Offset{14, 15} {
				end := flush(r)
				progress, _ := r.log.Progress()
				if end != want || r.log.Flushed() > want || progress.durable.End() != want {
					t.Fatalf("reported %d, flushed %d, progress %d; want %d", end, r.log.Flushed(), progress.durable.End(), want)
				}
				requireComplete(t, startReplica(t, r.fs.Crash(CrashNone)).log, want)
			}
		})
	}

	f("fsync", OpSync, func(r *diskRig) wire.Offset {
		end, err := r.log.Flush()
		r.must(err)
		return end
	})
	f("syncfs", OpSyncVolume, func(r *diskRig) wire.Offset {
		ends, _ := r.dir.FlushLogs([]*Log{r.log})
		return ends[0]
	})
	f("journal", OpSync, func(r *diskRig) wire.Offset {
		ends := make([]wire.Offset, 1)
		r.must(r.maintain())
		r.must(r.dir.Journal().Commit([]*Log{r.log}, ends))
		return ends[0]
	})
}

func TestFullDiskRefusesAppendsWithoutFailingTheLog(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.log.Roll())
	r.fs.SetCapacity((r.fs.used + 1) * pageSize)
	for range 3 {
		err := r.append(3 * pageSize)
		requireError(t, err, syscall.ENOSPC)
		if !Shortage(err) {
			t.Fatalf("not a shortage: %v", err)
		}
	}
	r.must(r.append(10))
	r.must(r.flush())
	r.fs.SetCapacity(0)
	requireComplete(t, startReplica(t, r.fs.Crash(CrashNone)).log, 13)
}
