package storage

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// An append over three segments finds the disk full at one of its writes. A flush at
// any moment of that reports only what is durable, and none of the refused records.
func TestFlushDuringAFailedAppend(t *testing.T) {
	for write := 1; write <= 3; write++ {
		step := 1
		for flushDuringFailedAppend(t, write, step) {
			step++
		}
		if step == 1 {
			t.Errorf("write %d: no flush ran", write)
		}
	}
}

// flushDuringFailedAppend fails the given write, and flushes before the given disk
// operation. It reports whether the append had so many.
func flushDuringFailedAppend(t *testing.T, write, step int) bool {
	what, fs := fmt.Sprintf("write %d, step %d", write, step), vfs.NewMemFS(1)
	d, err := OpenDir(fs, "data", DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	noError(t, err)
	l, err := d.CreateReplica("orders", orders3, Options{SegmentBytes: 4096}, true, true, at(1))
	noError(t, err)
	flush := func(want wire.Offset) (afterPowerLoss *Log) {
		got, err := l.Flush()
		noError(t, err)
		_, afterPowerLoss = openTestReplica(t, fs.Crash(vfs.CrashNone))
		if kept := afterPowerLoss.View().End(); got != want || kept < want {
			t.Errorf("%s: flushed to %d, and a power loss keeps %d; want %d", what, got, kept, want)
		}
		return afterPowerLoss
	}
	replicateEmpty(t, l, 0, 1, 1)
	var batches []byte
	for offset := wire.Offset(1); len(batches) < 2*4096; offset++ {
		batches = slices.Concat(batches, wire.EmptyBatch(orders3, offset, offset+1, 1, 1))
	}
	fs.BeforeOp(func(op vfs.Op) error {
		if len(l.home.syncs.token) > 0 {
			return nil // a flush would wait for this sync
		}
		if step--; step == 0 {
			flush(1)
		}
		if op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, logSuffix) {
			if write--; write == 0 {
				return syscall.ENOSPC
			}
		}
		return nil
	})
	if _, err := l.AppendReplicated(batches, 1); !isDiskFull(err) {
		t.Fatalf("%s: got %v, want a full disk", what, err)
	}
	fs.BeforeOp(nil)
	replicateEmpty(t, l, 1, 2, 1)
	if l := flush(2); !l.Trusted() || l.View().End() != 2 {
		t.Errorf("%s: after a power loss: trusted %t, end %d", what, l.Trusted(), l.View().End())
	}
	return step <= 0
}

func TestFlushMarksItsSegmentDespiteAnUndoneAppend(t *testing.T) {
	fs := vfs.NewMemFS(1)
	d, err := OpenDir(fs, "data", DirOptions{Format: true, Reserve: -1, NewID: func() wire.UUID { return wire.UUID{1} }})
	noError(t, err)
	l, err := d.CreateReplica("orders", orders3, Options{}, true, true, at(1))
	noError(t, err)
	replicateEmpty(t, l, 0, 1, 1)
	noError(t, l.Roll())
	replicateEmpty(t, l, 1, 2, 1)
	var refusal error
	fs.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpSyncDir {
			fs.BeforeOp(nil)
			b := wire.EmptyBatch(orders3, 2, 3, 1, 1)
			noError(t, l.write([]wire.Batch{b}, int64(len(b))))
			refusal = l.undo(2, ErrDiskFull)
		}
		return nil
	})
	end, err := l.Flush()
	noError(t, err)
	if refusal != ErrDiskFull || end != 2 || l.View().unmarked() {
		t.Errorf("append: %v; flushed to %d, unmarked %t", refusal, end, l.View().unmarked())
	}
}
